package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"

	"golang.org/x/sys/unix"
)

// maxSecretSize is the maximum size of a secret that is read, in bytes. A join token has 91.
const maxSecretSize = 4 << 10

// PromptSecret reads a secret from a file or from standard input. On a terminal it prompts without
// echo.
func PromptSecret(file string, stdin io.Reader, stderr io.Writer, label string) (string, error) {
	if file == "" {
		file = "-"
	}
	if in, ok := stdin.(*os.File); ok && file == "-" {
		if old, err := unix.IoctlGetTermios(int(in.Fd()), GetTermios); err == nil {
			return readHiddenLine(in, *old, stderr, label)
		}
	}
	b, err := ReadSecret(file, stdin, maxSecretSize)
	if err != nil {
		return "", err
	}
	return strings.TrimSpace(string(b)), nil
}

// readHiddenLine reads a line from a terminal with echo turned off.
func readHiddenLine(in *os.File, old unix.Termios, stderr io.Writer, label string) (string, error) {
	fmt.Fprintf(stderr, "%s (input is hidden): ", label)
	quiet := old
	quiet.Lflag &^= unix.ECHO

	if err := unix.IoctlSetTermios(int(in.Fd()), SetTermios, &quiet); err != nil {
		return "", err
	}
	defer unix.IoctlSetTermios(int(in.Fd()), SetTermios, &old)
	defer fmt.Fprintln(stderr)

	b := make([]byte, maxSecretSize)
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, os.Interrupt)
	defer stop()

	n, err := PromptInput(ctx, in).Read(b) // a terminal returns one line per read
	if ctx.Err() != nil {
		return "", errors.New("interrupted; nothing was done")
	}
	if err != nil {
		return "", fmt.Errorf("read from the terminal: %w", err)
	}

	return strings.TrimSpace(string(b[:n])), nil
}

// ReadSecret reads a file, or standard input if file is "-".
func ReadSecret(file string, stdin io.Reader, limit int64) ([]byte, error) {
	if file == "-" {
		return io.ReadAll(io.LimitReader(stdin, limit))
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit))
}
