#!/bin/sh
echo "the script runs"
