# The containers of kubernetes/workqueue/shim, but without --jobs, so that the worker runs one command for each CPU.

mkdir texts shared started
for i in $(seq 40); do seq $i 2000 > texts/$i; done
# No command ends before all slots are in use.
cat > job.sh <<END
touch $PWD/started/\$\$
until [ \$(ls $PWD/started | wc -l) -ge $(nproc) ]; do sleep 3; done
grep THP_enabled /proc/self/status
END
echo "stages: {job: {run: [sh, $PWD/job.sh], stdout: out, lease: 10m, publish: '$PWD/results'}}" > pipeline.yml
box queue $(limits bases/workqueue-worker/workqueue-worker.yaml) workqueue-worker serve --config pipeline.yml > queue.log 2>&1 &
ready 9651
# Kubernetes sets no limit of processes for the commands.
box shim $(limits workqueue/shim/worker.yaml 3 | sed 's/[0-9]*$/max/') workqueue-worker shim $PWD/shared/shim.sock \
  --probe-addr 127.0.0.1:9751 --admin-addr 127.0.0.1:9752 > shim.log 2>&1 &
ready 9751
box worker $(limits workqueue/shim/worker.yaml 2) workqueue-worker work --shim $PWD/shared/shim.sock --state $PWD/shared/state \
  --probe-addr 127.0.0.1:9851 --admin-addr 127.0.0.1:9852 > worker.log 2>&1 &
check 'all items' 'done=40 dead=0' timeout 300 workqueue-worker submit --wait texts
check "the commands have the host's huge pages" '^40$' sh -c "cat results/* | grep -c 'THP_enabled:.1'"
for name in worker shim queue; do
  declines_huge_pages $name
  within_limits $name
  stop $name KILL 2> /dev/null
done

# --prune after the clock has stepped back. The name of an output depends on the content of its input.
mkdir in
echo first > in/a
each() { workqueue-worker run --each in "$@" > each.log 2>&1; }
by_content='cp {in} {out}.$(cat {in})'
step_clock() { date -s "@$(($(date +%s) + $1))" > /dev/null; }
each commands -- cp {in} {out}.other
each edited -- "$by_content"
each obsolete -- "$by_content"
step_clock -600
each commands --prune -- "$by_content"
check '--prune keeps the output of an earlier command' '^a.first a.other$' sh -c 'ls commands | xargs'
echo FIRST > edited/a.first
echo second > in/a
for directory in commands edited obsolete; do each $directory --prune -- "$by_content"; done
check '--prune deletes an obsolete output from after the step' '^a.other a.second$' sh -c 'ls commands | xargs'
check '--prune deletes an obsolete output from before the step' '^a.second$' sh -c 'ls obsolete | xargs'
check '--prune keeps an edited output' '^a.first a.second$' sh -c 'ls edited | xargs'
step_clock 600
