# Counts its starts, and exits with 3 once /crash exists.
trap 'exit 0' TERM
httpd -p 8000 -h /etc/app
echo start >>/starts
until [ -e /crash ]; do sleep 0.2; done
rm /crash
exit 3
