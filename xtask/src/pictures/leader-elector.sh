# A Raft group of three holds two elections.
head -c 24 /dev/urandom | base64 > secret
for i in 0 1 2; do
    leader-elector --id "shop-$i" --election billing --election reports --data-dir "data-$i" \
        --peers shop-0=shop-0:4041,shop-1=shop-1:4041,shop-2=shop-2:4041 --peer-secret-file secret \
        --peer-listen "10.0.0.1$i:4041" --probe-addr "10.0.0.1$i:9611" \
        --http "127.0.0.$((i + 1)):4040" --admin-addr "127.0.0.$((i + 1)):${PAGE#*:}" &
done
while sleep 1; do
    curl -s -X POST 127.0.0.1:4040/v1/elections/billing/acquire -d '{"ttl_ms": 60000}' || true
    curl -s -X POST 127.0.0.3:4040/v1/elections/reports/acquire -d '{"ttl_ms": 60000}' || true
done
