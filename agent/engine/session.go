package engine

import "io"

// Session is a command in a container that somebody talks with.
type Session struct {
	Command []string
	// Terminal has the command see one, of that size, which may change. Its errors then come
	// with its output.
	Terminal bool
	Size     Size
	Resized  <-chan Size
	In       io.Reader // nil: it has none
	Out, Err io.Writer
}

// Size of a terminal, in characters.
type Size struct{ Width, Height uint }
