<?php

// A plugin that waits for another server on every page. slow_dependencies.go describes what it does.

declare(strict_types=1);

add_action('init', function (): void {
    if (file_exists('/dev/shm/slow')) {
        usleep(random_int(1_000_000, 3_000_000));
    }
});

// The benchmark must not contact other hosts.
add_filter('pre_http_request', fn (): WP_Error => new WP_Error('blocked', 'The benchmark blocks all requests.'));
add_filter('pre_wp_mail', fn (): bool => false);
