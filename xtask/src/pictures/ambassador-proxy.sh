# A client writes to three Redis servers, one of which is down.
for i in 0 1; do
    redis-server --bind "redis-$i" --protected-mode no --save '' &
    until redis-cli -h "redis-$i" ping; do sleep 0.1; done
done
cat > nutcracker.yml <<END
cache:
  listen: 127.0.0.1:6379
  redis: true
  hash: murmur
  servers: ["redis-0:6379:1", "redis-1:6379:1", "redis-2:6379:1"]
END
ambassador-proxy -c nutcracker.yml &
until redis-cli ping; do sleep 0.1; done
while sleep 0.2; do
    seq -f 'SET key-%g 1' $((RANDOM % 200))
done | redis-cli > /dev/null
