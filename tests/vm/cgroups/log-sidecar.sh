# Checks log-sidecar: rotated files, and the CPU weight.

mkdir logs
seq 1 1000 > logs/app.log
printf '%s\n' "logs: [{stream: web, path: '$PWD/logs/*.log*'}]" "store: {url: 'file://$PWD/store'}" 'layout: lines' > logs.yml
WEIGHT=1 box logs 256M 100 64 log-sidecar --config logs.yml --state-dir $PWD/journal > logs.log 2>&1 &
ready 9641
for i in 1 2 3 4; do
  mv logs/app.log logs/app.log.$i
  seq ${i}001 $((i + 1))000 > logs/app.log
  sleep 1
done
check 'CPU weight' 'other containers come first' cat logs.log
manage logs log-sidecar
check 'each line once, in order' "$(seq 5000 | md5sum | cut -c 1-32)" sh -c 'log-sidecar cat --config logs.yml | md5sum'
