<?php

declare(strict_types=1);

define('DB_HOST', 'localhost');
define('DB_USER', 'wordpress');
define('DB_PASSWORD', '');
define('DB_NAME', 'wordpress');
define('WP_CONTENT_DIR', '/var/lib/wordpress/wp-content');
define('WP_HOME', 'http://' . $_SERVER['HTTP_HOST']);
define('WP_SITEURL', WP_HOME);
define('WP_DEFAULT_THEME', 'plain');
define('DISABLE_WP_CRON', true);
