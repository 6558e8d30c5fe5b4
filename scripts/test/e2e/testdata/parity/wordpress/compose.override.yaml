# The test adds this directory to testdata/wordpress.
services:
  wordpress:
    volumes:
      - ./client.php:/usr/share/wordpress/client.php:ro
