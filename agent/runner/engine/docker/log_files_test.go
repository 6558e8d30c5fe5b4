package docker

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// rotatedLog writes files as Docker does. The text of each line is its time, in seconds.
type rotatedLog struct {
	logPath
	t     *testing.T
	lines int
	read  []string // the lines, and the gaps as [AFTER-BEFORE]
}

func newRotatedLog(t *testing.T) *rotatedLog {
	l := &rotatedLog{logPath: logPath{filepath.Join(t.TempDir(), "log"), 3}, t: t}
	l.append("")
	return l
}

func (l *rotatedLog) append(text string) {
	f, err := os.OpenFile(l.name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	mustAll(l.t, err)
	_, err = f.WriteString(text)
	mustAll(l.t, err, f.Close())
}

func (l *rotatedLog) nextRecord() string {
	l.lines++
	at := time.Unix(int64(l.lines), 0).UTC().Format(time.RFC3339Nano)
	return fmt.Sprintf(`{"log":"%d\n","stream":"stdout","time":%q}`+"\n", l.lines, at)
}

// addFiles adds files of one line.
func (l *rotatedLog) addFiles(n int, pause time.Duration) {
	for range n {
		os.Rename(l.name+".1", l.name+".2") // it is missing at first
		mustAll(l.t, os.Rename(l.name, l.name+".1"))
		l.append(l.nextRecord())
		time.Sleep(pause)
	}
}

// reader returns a reader that takes its lines only once mayRead is closed.
func (l *rotatedLog) reader(gaps logGaps, mayRead <-chan struct{}) (*logFileReader, []*logFile) {
	gaps.report = func(after, before time.Time) {
		l.read = append(l.read, fmt.Sprintf("[%d-%d]", after.Unix(), before.Unix()))
	}
	j := &lineJoiner{gaps: gaps, emit: func(line logLine) error {
		if mayRead != nil {
			<-mayRead
		}
		l.read = append(l.read, strings.TrimSpace(string(line.text)))
		return nil
	}}

	files, err := l.open()
	mustAll(l.t, err)
	return newLogFileReader(j.newStreams()), files
}

// follow returns a function that lets the container exit, and waits for the reader.
func (l *rotatedLog) follow(mayRead <-chan struct{}) (exit func()) {
	r, files := l.reader(logGaps{}, mayRead)
	exited, done := make(chan error, 1), make(chan error)
	go func() { done <- r.follow(l.t.Context(), l.logPath, files, exited) }()
	synctest.Wait()

	return func() {
		exited <- nil
		mustAll(l.t, <-done)
	}
}

func (l *rotatedLog) expect(want string) {
	l.t.Helper()
	if got := strings.Join(l.read, " "); got != want {
		l.t.Errorf("read %q, want %q", got, want)
	}
}

func TestFollowedFilesReportOnlyWhatIsLost(t *testing.T) {
	for name, c := range map[string]struct {
		files int
		pause time.Duration
		want  string
	}{
		"a slow reader":            {maxUnreadLogFiles, time.Second, "1 2 3 4 5 6 7"},
		"a reader that is stalled": {maxUnreadLogFiles + 2, time.Second, "1 [1-4] 4 5 6 7 8 9"},
		"two rotations at once":    {2, 0, "1 2 3"},
		"an orchd that is stalled": {5, 0, "1 [1-4] 4 5 6"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, mayRead := newRotatedLog(t), make(chan struct{})
				l.append(l.nextRecord())
				exit := l.follow(mayRead)
				l.addFiles(c.files, c.pause)
				close(mayRead)
				exit()
				l.expect(c.want)
			})
		})
	}
}

func TestFollowedLineArrivesOnceItIsWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newRotatedLog(t)
		exit := l.follow(nil)
		record := l.nextRecord()
		for _, step := range [][2]string{{record[:20], ""}, {record[20:], "1"}} {
			l.append(step[0])
			time.Sleep(quietLogPollInterval)
			synctest.Wait()
			l.expect(step[1])
		}

		l.append(l.nextRecord()) // just before the exit and the removal
		mustAll(t, os.Remove(l.name))
		exit()
		l.expect("1 2")
	})
}

func TestTruncatedFileIsFollowedFromItsStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newRotatedLog(t)
		l.append(l.nextRecord() + l.nextRecord())
		exit := l.follow(nil)

		mustAll(t, os.Truncate(l.name, 0))
		l.append(l.nextRecord())
		exit()
		l.expect("1 2 3")
	})
}

func TestResumedLogReportsAGapIfItsLastLineIsGone(t *testing.T) {
	for last, want := range map[int64]string{1: "[1-3] 3 4 5", 3: "3 4 5"} {
		l := newRotatedLog(t)
		l.addFiles(5, 0)
		r, files := l.reader(logGaps{since: time.Unix(last, 1), isOpen: true}, nil)
		mustAll(t, r.readSnapshot(t.Context(), files))
		closeLogFiles(files)
		l.expect(want)
	}
}

func TestLastRecordsSpanFilesAndBlocks(t *testing.T) {
	l := newRotatedLog(t)
	var large strings.Builder
	for large.Len() < 2*logBufferSize {
		large.WriteString(l.nextRecord())
	}
	l.append(large.String())
	l.addFiles(2, 0)

	for _, n := range []int{1, 2, 3, l.lines - 1, l.lines, l.lines + 1} {
		l.read = nil
		r, files := l.reader(logGaps{}, nil)
		mustAll(t, seekLastRecords(files, n), r.readSnapshot(t.Context(), files))
		closeLogFiles(files)

		want := min(n, l.lines)
		if len(l.read) != want || l.read[0] != strconv.Itoa(l.lines-want+1) {
			t.Errorf("the last %d records are %d lines from %.1q", n, len(l.read), l.read[:min(1, len(l.read))])
		}
	}
}

func TestRecordsAfterAPowerCutAreRead(t *testing.T) {
	l := newRotatedLog(t)
	l.append(l.nextRecord() + l.nextRecord()[:12] + l.nextRecord() + strings.Repeat("\x00", 1<<18) + l.nextRecord())
	r, files := l.reader(logGaps{}, nil)
	defer closeLogFiles(files)
	mustAll(t, r.readSnapshot(t.Context(), files))
	l.expect("1 3 4")
}

func FuzzLogRecordEqualsJSON(f *testing.F) {
	const end = `"time":"2027-01-09T01:02:03.5Z"}` + "\n"
	for _, start := range []string{`"a\n"`, `"\u003c\"\\\ud83d\ude00"`, `"\ud83d"`, `"a","log":"b"`, `""`, ``, `"`} {
		f.Add([]byte(`{"log":` + start + `,"stream":"stderr",` + end))
		f.Add([]byte(`{"log":` + start + `,"stream":"stdout","attrs":{"tag":"a"},` + end))
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		var want struct {
			Log, Stream string
			Time        time.Time
		}
		err := json.Unmarshal(line, &want)

		var got logRecord
		isValid := err == nil && !want.Time.IsZero() && bytes.Count(line, []byte(logRecordStart)) == 1
		if !got.parseUsual(line) && !(isValid && bytes.HasPrefix(line, []byte(logRecordStart))) {
			return
		}

		isEqual := got.parse(line) && string(got.text) == want.Log && got.at.Equal(want.Time)
		if err != nil || !isEqual || got.isStderr != (want.Stream == "stderr") {
			t.Errorf("record = %+v, want %+v, %v", got, want, err)
		}
	})
}

func TestLogTimeHasDockersLayout(t *testing.T) {
	for _, nanos := range []int64{0, 1, 120_000_000, 999_999_999} {
		at := time.Unix(1_800_000_000, nanos).UTC()
		if got, want := string(appendLogTime(nil, at)), at.Format(logTimeLayout); got != want {
			t.Errorf("time = %q, want %q", got, want)
		}
	}
}

func TestFollowingThroughTheAPIEndsOnlyWhereAFileMayBeSkipped(t *testing.T) {
	const hour = time.Hour
	for name, c := range map[string]struct {
		readerWait, first, second time.Duration // the lines' times are relative to the request
		want                      error
	}{
		"a fast reader":            {0, 1, hour, nil},
		"no pause":                 {maxLogReaderWait, 1, 2, nil},
		"lines of the open files":  {maxLogReaderWait, -2 * hour, -hour, nil},
		"a slow reader, and pause": {maxLogReaderWait, 1, hour, errLogReaderBehind},
	} {
		synctest.Test(t, func(t *testing.T) {
			requested := time.Now()
			emit := endingWhenBehind(func(logLine) error {
				time.Sleep(c.readerWait)
				return nil
			})

			mustAll(t, emit(logLine{at: requested.Add(c.first).UnixNano()}))
			if err := emit(logLine{at: requested.Add(c.second).UnixNano()}); err != c.want {
				t.Errorf("%s: error = %v, want %v", name, err, c.want)
			}
		})
	}
}
