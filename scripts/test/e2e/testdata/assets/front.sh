#!/bin/sh
# Runs an nginx in front of the URL in $1.
set -eu
echo "server { listen 8000; location / { proxy_pass $1; } location /up { return 200; } }" \
  >/etc/nginx/sites-enabled/default
exec nginx -g 'daemon off;'
