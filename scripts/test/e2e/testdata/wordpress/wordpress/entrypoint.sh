set -e
chown www-data: /var/lib/wordpress/wp-content/uploads
. /etc/apache2/envvars
mkdir -p "$APACHE_RUN_DIR" "$APACHE_LOCK_DIR"
exec apache2 -DFOREGROUND
