package restic

import (
	"context"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// Stream is a snapshot of one file that was piped into restic.
type Stream struct {
	ID   string    `json:"id"`
	At   time.Time `json:"time"`
	Tags []string  `json:"tags"`
}

// Values returns the values of the tags NAME=VALUE with that name.
func (s Stream) Values(name string) (values []string) {
	for _, tag := range s.Tags {
		if value, ok := strings.CutPrefix(tag, name+"="); ok {
			values = append(values, value)
		}
	}
	return values
}

// streamTag, followed by the name of its file, marks a Stream.
const streamTag = "file="

// Has reports whether the stream holds a file with that name, and was stored by that cluster.
func (s Stream) Has(file, cluster string) bool {
	return slices.Contains(s.Tags, streamTag+file) && slices.Contains(s.Tags, "cluster="+cluster)
}

// StoreStream stores what write produces as the only file of a snapshot, and returns the first ShortID
// characters of its ID. write is called again if the repository was locked. If it fails, nothing is stored.
func (r Repository) StoreStream(ctx context.Context, file, cluster string, s Stream, write func(io.Writer) error) (id string, err error) {
	var out tailBuffer
	tags := append([]string{streamTag + file, "cluster=" + cluster}, s.Tags...)
	err = r.runLocking(ctx, invocation{input: write, stdout: &out, args: []string{
		"backup", "--json", "--quiet", "--force", "--stdin", "--stdin-filename", file, "--host", snapshotHost,
		"--tag", strings.Join(tags, ","), "--time", s.At.UTC().Format(time.DateTime),
	}})
	r.removeOwnStaleLocks(ctx)
	if id = storedID(out.text); err == nil && id == "" {
		err = errors.New("restic backup reported no snapshot")
	}
	return id, err
}

// ReadStream passes the file of a snapshot to read. It fails unless restic has verified all of it.
func (r Repository) ReadStream(ctx context.Context, id, file string, read func(io.Reader) error) error {
	return r.readOutput(ctx, read, "dump", id, "/"+file)
}

// pipeInput makes write the standard input of cmd, and returns a function that runs it once cmd has
// started. After an error the pipe stays open until restic has been stopped, because restic would take its
// end for that of the file, and store half of it.
func pipeInput(cmd *exec.Cmd, write func(io.Writer) error, stop context.CancelCauseFunc) (func(), error) {
	cmd.Stdin = nil
	pipe, err := cmd.StdinPipe()
	return func() {
		w := &inputWriter{w: pipe}
		if err := write(w); err == nil {
			pipe.Close()
		} else if !w.broken { // otherwise restic has exited, and says why
			stop(err)
		}
	}, err
}

type inputWriter struct {
	w      io.Writer
	broken bool
}

func (w *inputWriter) Write(p []byte) (int, error) {
	n, err := w.w.Write(p)
	w.broken = w.broken || err != nil
	return n, err
}
