package engine

import "io"

// Session is an interactive command in a container.
type Session struct {
	Command []string
	User    string // USER[:GROUP]; empty for the container's
	// Terminal allocates a TTY of the given Size, and Resized delivers size changes. With a TTY,
	// standard error is merged into Out.
	Terminal bool
	Size     Size
	Resized  <-chan Size
	In       io.Reader // nil for no input
	Out, Err io.Writer
}

// Size is the size of a terminal in characters.
type Size struct{ Width, Height uint }
