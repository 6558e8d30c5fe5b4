#!/bin/sh
# Builds the single-page application as a bundler would, with a hash in the name of each file.
set -eu
mkdir -p dist/assets
sed 's/{% load static %}//' index.html >dist/index.html

for type in js css; do
  file=assets/app-$(sha256sum "src/app.$type" | cut -c 1-8).$type
  cp "src/app.$type" "dist/$file"
  sed -i "s|{% static 'app.$type' %}|/$file|" dist/index.html
done
