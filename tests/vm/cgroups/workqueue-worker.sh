# Checks workqueue-worker: the CPU limit, OOM kills, and items that kill the whole container.

mkdir texts
printf 'pear\napple\n' > texts/a
printf 'dog\ncat\n' > texts/b
check 'run --each' 'done=2 dead=0' box each 512M 100 128 workqueue-worker run --each texts sorted -- sort '{in}' -o '{out}'
box one 512M 100 128 workqueue-worker run --each texts alone -- "mkdir $PWD/lock || touch $PWD/overlap; sleep 2; rmdir $PWD/lock; cp {in} {out}" > one.log 2>&1
check 'one CPU gives one command at a time' 'exit code 0' test -e alone/a -a ! -e overlap
check 'an OOM kill is named' memory box hog 64M 100 128 workqueue-worker run --each texts hogged -- "if grep -q dog {in}; then $hog; else cp {in} {out}; fi"

echo "{pipeline: texts, stages: {sort: {run: [sort, '{in}'], stdout: out, publish: '$PWD/results'}}}" > pipeline.yml
box queue 512M 100 128 workqueue-worker run --config pipeline.yml > queue.log 2>&1 &
ready 9651
check 'a pipeline' 'done=2 dead=0' inside queue workqueue-worker submit --wait texts
manage queue workqueue-worker

mkdir kills
cd kills
mkdir texts
echo pear > texts/a
echo dog > texts/b
# Kubernetes kills all processes of the container at once, and then starts it again. The file `a` is too large.
echo "if grep -q pear \$1; then sleep 3; $hog; else cp \$1 \$2; fi" > job.sh
echo "{pipeline: large, stages: {job: {lease: 10m, run: [sh, $PWD/job.sh, '{in}', '{out}'], publish: '$PWD/served'}}}" > large.yml
for try in 1 2 3 4 5; do
  OOM_GROUP=1 box served 64M 100 128 workqueue-worker run --state $PWD/served-state --config large.yml > served.log 2>&1 &
  ready 9651
  if [ $try = 1 ]; then workqueue-worker submit texts > /dev/null; fi
  for second in $(seq 60); do
    get http://127.0.0.1:9651/metrics 2> /dev/null | grep -E '^workqueue.*dead.* 1$' > dead.txt && break
    kill -0 $! 2> /dev/null || break
    sleep 1
  done
  stop served > /dev/null 2>&1
  [ -s dead.txt ] && break
done
check "a pipeline dead-letters an item that kills the container ($try starts)" dead cat dead.txt

for try in 1 2 3 4 5; do
  OOM_GROUP=1 box group 64M 100 128 workqueue-worker run --state $PWD/state --each texts grouped -- sh $PWD/job.sh '{in}' '{out}' > group.log 2>&1
  grep -q done= group.log && break
done
check "run --each dead-letters an item that kills the container ($try starts)" 'done=1 dead=1' cat group.log
