//go:build !uidev

package ui

import "io/fs"

var devFiles fs.FS
