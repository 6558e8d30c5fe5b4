//go:build uidev

package ui

import "os"

var devFiles = os.DirFS("cmd/orchctl/ui/static")
