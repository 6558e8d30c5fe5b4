package process

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"orch/agent/runner/engine"
)

// connectTerminal gives a command a new terminal, and connects that to the session. Call finish once the command has
// exited; it waits for the remaining output.
func connectTerminal(cmd *exec.Cmd, s engine.Session) (finish func(), err error) {
	master, terminal, err := openTerminal()
	if err != nil {
		return nil, err
	}

	resize := func(size engine.Size) { // a failure leaves the earlier size
		unix.IoctlSetWinsize(int(terminal.Fd()), unix.TIOCSWINSZ,
			&unix.Winsize{Row: uint16(size.Height), Col: uint16(size.Width)})
	}
	resize(s.Size)

	cmd.Stdin = terminal
	cmd.Stdout = terminal
	cmd.Stderr = terminal
	cmd.SysProcAttr.Setctty = true
	if s.In != nil {
		go io.Copy(master, s.In) // exits when the caller closes In
	}

	exited := make(chan struct{})
	var resizing, copying sync.WaitGroup
	resizing.Go(func() {
		for {
			select {
			case size := <-s.Resized:
				resize(size)
			case <-exited:
				return
			}
		}
	})
	copying.Go(func() { io.Copy(s.Out, master) }) // reading fails once no process has the terminal open

	return func() {
		close(exited)
		resizing.Wait()
		terminal.Close()

		master.SetReadDeadline(time.Now().Add(outputDelay))
		copying.Wait()
		master.Close()
	}, nil
}

// openTerminal returns both ends of a new pseudo-terminal.
func openTerminal() (master, terminal *os.File, err error) {
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}

	master = os.NewFile(uintptr(fd), "/dev/ptmx")
	defer func(opened *os.File) {
		if err != nil {
			opened.Close()
		}
	}(master)

	if err := unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
		return nil, nil, err
	}
	number, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	if err != nil {
		return nil, nil, err
	}

	terminal, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	return master, terminal, err
}
