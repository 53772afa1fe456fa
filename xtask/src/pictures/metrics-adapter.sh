# Applications send statsd and Graphite, a JVM offers JMX, and a client scrapes /metrics.
echo 'class Shop { public static void main(String[] a) throws Exception { Thread.sleep(600_000); } }' > Shop.java
java -Dcom.sun.management.jmxremote.{port=9010,authenticate=false,ssl=false} Shop.java &
until (: > /dev/tcp/127.0.0.1/9010); do sleep 0.2; done
cat > metrics-adapter.yml <<END
inputs:
- {type: statsd, udp: ":8125"}
- {type: graphite, tcp: ":2003"}
- {type: jmx, name: shop, target: "localhost:9010"}
END
metrics-adapter --config metrics-adapter.yml &
while sleep 1; do
    seq -f 'orders:1|c|#shop:%g' $((RANDOM % 100)) > /dev/udp/127.0.0.1/8125 || true
    seq -f "stock.shelf%g 7 $(date +%s)" 20 > /dev/tcp/127.0.0.1/2003 || true
    curl -s localhost:9102/metrics > /dev/null || true
done
