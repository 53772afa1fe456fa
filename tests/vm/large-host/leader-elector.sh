# Three members elect a leader, under which `exec` runs a command.

for i in 0 1 2; do
  box member$i $(limits components/leader-elector/sidecar.yaml) leader-elector --id app-$i --election jobs --http 404$i \
    --data-dir $PWD/app-$i --insecure-peers --peers app-0=localhost:4140,app-1=localhost:4141,app-2=localhost:4142 \
    --peer-listen 127.0.0.1:414$i --probe-addr 127.0.0.1:961$i --admin-addr 127.0.0.1:971$i > member$i.log 2>&1 &
done
for i in 0 1 2; do ready 961$i; done
check "a command under exec has the host's huge pages" 'THP_enabled:.1' \
  timeout 120 box exec 64M 3200 32 leader-elector --election jobs exec -- grep THP_enabled /proc/self/status
check healthcheck 'exit code 0' inside member0 leader-elector --probe-addr 127.0.0.1:9610 healthcheck
declines_huge_pages member0
within_limits member0
for i in 0 1 2; do stop member$i KILL 2> /dev/null; done
