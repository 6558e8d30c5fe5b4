<?php

// Prints what PHP knows about the client.

declare(strict_types=1);

header('Content-Type: text/plain');
foreach ($_SERVER as $name => $value) {
    if (preg_match('/^(HTTP_|REMOTE_ADDR|SERVER_PROTOCOL|QUERY_STRING)/', $name)) {
        echo "$name: $value\n";
    }
}
