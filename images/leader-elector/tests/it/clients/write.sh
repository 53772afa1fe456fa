# Issues one invoice: write.sh PID TOKEN. All test applications run this, so that they need no database driver.
sleep 0.1
[ -n "$PGPORT" ] || exit 0

# One write with a higher token than that in the file `delay` stops between the check of its lease and the database.
if { [ "$2" -gt "$(cat delay)" ] && mv delay delayed; } 2>/dev/null; then
    echo "delayed $1 $2" >> events
    while [ -e delayed ]; do sleep 0.05; done
fi
if psql -Xq -v ON_ERROR_STOP=1 -v token="$2" -f invoice.sql 2>&1 | grep 'stale fencing token'; then
    echo "refused $1 $2" >> events
fi
