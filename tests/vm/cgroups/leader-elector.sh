# Checks leader-elector: a failover among three members, and `exec`.

for i in 0 1 2; do
  box member$i 128M 50 64 leader-elector --id app-$i --election jobs --http 404$i --storage memory --insecure-peers \
    --peers app-0=localhost:4140,app-1=localhost:4141,app-2=localhost:4142 --peer-listen 127.0.0.1:414$i \
    --probe-addr 127.0.0.1:961$i --admin-addr 127.0.0.1:971$i > member$i.log 2>&1 &
done
for i in 0 1 2; do ready 961$i; done
acquire() {
  for try in 1 2 3 4 5; do get --post-data '{"wait_ms": 30000}' http://127.0.0.1:$1/v1/elections/jobs/acquire && return; sleep 2; done
}
check 'the first member leads' '"holder":"app-2"' acquire 4042
stop member2 KILL 2> /dev/null
check 'another member takes over' '"holder":"app-1"' acquire 4041
check exec 'token [0-9]' box exec 64M 50 32 leader-elector --election jobs exec -- sh -c 'echo token $LEADER_TOKEN'
manage member0 leader-elector
stop member1 KILL 2> /dev/null
