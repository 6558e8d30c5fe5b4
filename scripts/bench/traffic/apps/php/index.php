<?php

// The benchmark's application for PHP-FPM. servers.go describes what it does.

declare(strict_types=1);

$servePage = function (int $milliseconds): int {
    if (file_exists('/dev/shm/failing')) {
        return 500;
    }
    if (file_exists('/dev/shm/hanging')) {
        sleep(3600);
    }

    usleep($milliseconds * (file_exists('/dev/shm/slow') ? 10_000 : 1_000));
    return 200;
};

http_response_code(match (parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH)) {
    '/page' => $servePage((int) $_SERVER['QUERY_STRING']),
    '/health' => 200,
    default => 404,
});
echo 'done';
