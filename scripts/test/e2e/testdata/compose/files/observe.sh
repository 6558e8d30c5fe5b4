writable() { if (: >>"$1") 2>/dev/null; then echo "$1 is writable"; else echo "$1 is read-only"; fi; }
writable /etc/app/conf.d/new
writable /etc/app/settings.ini
writable /opt/scripts/new
writable /srv/uploads/new
writable /srv/app/state/seed
writable /new
find /etc/app /opt/scripts -type f | sort | xargs md5sum
/opt/scripts/hello.sh
cat /srv/uploads/photo /run/secrets/token /srv/app/state/seed
stat -c '%U %a %n' /srv/app/state /srv/app/state/seed
