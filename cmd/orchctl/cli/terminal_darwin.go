package cli

import "golang.org/x/sys/unix"

// The ioctl requests that read and write the settings of a terminal.
const GetTermios, SetTermios = unix.TIOCGETA, unix.TIOCSETA

// GetUnreadBytes is the ioctl request FIONREAD.
const GetUnreadBytes = 0x4004667f
