cat /m/shared/report
find /m -mindepth 1 | sort | xargs stat -c '%a %u:%g %n'
su app -c '
for name in empty shared spool data conf site site/compiled site/spool; do
  if touch /m/$name/new 2>/dev/null; then stat -c "app has created %n for group %g" /m/$name/new; rm /m/$name/new; fi
done
for file in /m/*.* /m/id_* /m/token /m/settings /m/conf/* /m/site/index.php; do
  if cat $file >/dev/null 2>&1; then echo "app reads $file"; fi
  if (: >>$file) 2>/dev/null; then echo "app writes $file"; fi
done'
