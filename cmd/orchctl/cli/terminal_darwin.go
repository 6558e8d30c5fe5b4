package cli

import "golang.org/x/sys/unix"

// The ioctl requests that read and write the settings of a terminal.
const GetTermios, SetTermios = unix.TIOCGETA, unix.TIOCSETA
