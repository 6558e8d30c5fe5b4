package docker

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/docker/docker/api/types/container"

	"orch/agent/lib/backoff"
)

// Where orchd may open the files of the json-file driver, it reads them itself. Docker's API is several times slower,
// and silently skips whole files for a reader that falls behind.

const (
	// maxLogOpenAttempts bounds the attempts to open a log's files between two rotations.
	maxLogOpenAttempts = 5
	// logBufferSize exceeds the longest record: a piece of 16 KiB in which every byte is escaped.
	logBufferSize = 128 << 10
)

var errLogRotating = errors.New("the log is being rotated")

// logPath is where Docker writes a container's log. The older files end in .1, .2 and so on.
type logPath struct {
	name  string
	files int
}

// logPathOf reports false unless the log has plain files that are rotated by renaming.
func logPathOf(c container.InspectResponse) (logPath, bool) {
	if c.HostConfig == nil || c.LogPath == "" {
		return logPath{}, false
	}

	config := c.HostConfig.LogConfig
	files, _ := strconv.Atoi(config.Config["max-file"])
	isCompressed, _ := strconv.ParseBool(config.Config["compress"]) // a default of the daemon
	return logPath{c.LogPath, files}, config.Type == "json-file" && files > 1 && !isCompressed
}

// logFile is an open file of a log, which stays readable after Docker has deleted it.
type logFile struct {
	*os.File
	info   fs.FileInfo // when it was opened
	offset int64       // of the next record to read
	// followsGap is set if the file before it was deleted unread.
	followsGap bool
}

func closeLogFiles(files []*logFile) {
	for _, f := range files {
		f.Close()
	}
}

// openBetweenRotations is open, and tries again if Docker is renaming the files.
func (p logPath) openBetweenRotations(ctx context.Context) ([]*logFile, error) {
	for attempt := 1; ; attempt++ {
		files, err := p.open()
		if err != errLogRotating || attempt == maxLogOpenAttempts || !backoff.Sleep(ctx, logPollInterval) {
			return files, err
		}
	}
}

// open returns the files that the log had at one moment, oldest first.
func (p logPath) open() ([]*logFile, error) {
	files, err := p.openEach()
	if err == nil && len(files) > 0 && p.isCurrent(files[len(files)-1]) {
		return files, nil
	}

	closeLogFiles(files)
	if len(files) == 0 { // as on another machine than Docker's
		return nil, cmp.Or(err, fs.ErrNotExist)
	}
	return nil, cmp.Or(err, errLogRotating)
}

// openEach begins with the newest file, so that a rotation can make it find a file twice, but not miss one.
func (p logPath) openEach() (files []*logFile, err error) {
	for age := range p.files {
		name := p.name
		if age > 0 {
			name += "." + strconv.Itoa(age)
		}

		file, err := os.Open(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return files, err
		}

		f := &logFile{File: file}
		if f.info, err = file.Stat(); err != nil || slices.ContainsFunc(files, f.isSame) {
			file.Close()
		} else {
			files = slices.Insert(files, 0, f)
		}
		if err != nil {
			return files, err
		}
	}
	return files, nil
}

func (p logPath) isCurrent(f *logFile) bool {
	info, err := os.Stat(p.name)
	return err == nil && os.SameFile(info, f.info)
}

func (f *logFile) isSame(other *logFile) bool { return os.SameFile(f.info, other.info) }

// seekLastRecords sets the offsets of the files so that only their last n records are read.
func seekLastRecords(files []*logFile, n int) error {
	block := make([]byte, logBufferSize)
	newlines := n + 1 // the first of them ends the record before
	for _, f := range slices.Backward(files) {
		f.offset = f.info.Size()
		for f.offset > 0 && newlines > 0 {
			data := block[:min(f.offset, logBufferSize)]
			f.offset -= int64(len(data))
			if _, err := f.ReadAt(data, f.offset); err != nil {
				return err
			}

			for end := len(data); end >= 0 && newlines > 0; {
				if end = bytes.LastIndexByte(data[:end], '\n'); end >= 0 {
					newlines--
				}
				if newlines == 0 {
					f.offset += int64(end + 1)
				}
			}
		}
	}
	return nil
}

// logFileReader passes the records of files to a joiner.
type logFileReader struct {
	streams logStreams
	lines   *bufio.Reader
	record  logRecord
}

func newLogFileReader(streams logStreams) *logFileReader {
	return &logFileReader{streams: streams, lines: bufio.NewReaderSize(nil, logBufferSize)}
}

// readSnapshot reads what the files had when they were opened.
func (r *logFileReader) readSnapshot(ctx context.Context, files []*logFile) error {
	for _, f := range files {
		if err := cmp.Or(r.read(f, f.info.Size()), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// read passes on the whole records before end. It skips what a power cut has damaged.
func (r *logFileReader) read(f *logFile, end int64) error {
	r.lines.Reset(io.NewSectionReader(f, f.offset, end-f.offset))
	for {
		line, err := r.lines.ReadSlice('\n')
		if err == io.EOF {
			return nil
		}
		if err != nil && err != bufio.ErrBufferFull {
			return err
		}

		f.offset += int64(len(line))
		if !r.record.parse(line) {
			continue
		}

		stream := r.streams.stdout
		if r.record.isStderr {
			stream = r.streams.stderr
		}
		if err := stream.addPiece(r.record.at, r.record.text); err != nil {
			return err
		}
	}
}

// logRecord is a line of a file, with one piece of output.
type logRecord struct {
	at       time.Time
	text     []byte // valid until the next parse
	isStderr bool
}

const logRecordStart = `{"log":`

// parse reports whether a line ends with a record. After a power cut, the start of another may come before that.
func (r *logRecord) parse(line []byte) bool {
	if r.parseUsual(line) {
		return true
	}

	var fields struct {
		Log    string    `json:"log"`
		Stream string    `json:"stream"`
		Time   time.Time `json:"time"`
	}
	start := max(0, bytes.LastIndex(line, []byte(logRecordStart)))
	if json.Unmarshal(line[start:], &fields) != nil || fields.Time.IsZero() {
		return false
	}

	*r = logRecord{at: fields.Time, text: []byte(fields.Log), isStderr: fields.Stream == "stderr"}
	return true
}

// parseUsual is a shortcut for a record that has exactly the keys log, stream and time.
func (r *logRecord) parseUsual(line []byte) bool {
	const stdout, stderr = `,"stream":"stdout","time":"`, `,"stream":"stderr","time":"`

	line, hasStart := bytes.CutPrefix(line, []byte(logRecordStart))
	line, hasEnd := bytes.CutSuffix(line, []byte("\"}\n"))
	timeStart := bytes.LastIndexByte(line, '"') + 1
	if !hasStart || !hasEnd || timeStart < len(stdout) {
		return false
	}

	textEnd := timeStart - len(stdout)
	r.isStderr = string(line[textEnd:timeStart]) == stderr
	if !r.isStderr && string(line[textEnd:timeStart]) != stdout {
		return false
	}

	var err error
	r.text, err = jsontext.AppendUnquote(r.text[:0], line[:textEnd])
	return err == nil && r.at.UnmarshalText(line[timeStart:]) == nil
}
