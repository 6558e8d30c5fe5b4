<?php

// Installs WordPress, with a page at /page.
// phpcs:disable PSR1.Files.SideEffects -- WordPress takes its mode from a constant.

declare(strict_types=1);

$_SERVER['HTTP_HOST'] = 'localhost';
const WP_INSTALLING = true;
require '/usr/share/wordpress/wp-load.php';
require '/usr/share/wordpress/wp-admin/includes/upgrade.php';

if (!is_blog_installed()) {
    wp_install('Benchmark', 'admin', 'admin@example.com', false);
    wp_insert_post(['post_type' => 'page', 'post_title' => 'Page', 'post_status' => 'publish']);
    $wp_rewrite->set_permalink_structure('/%postname%');
    $wp_rewrite->flush_rules(false);
}
