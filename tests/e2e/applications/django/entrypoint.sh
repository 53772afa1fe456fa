#!/bin/sh
set -e
python3 /shop.py migrate
exec "$@"
