package await

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"time"

	"golang.org/x/term"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
	"orch/fsm/appspec"
)

// A log gets a line when a state is new, but no sooner than progressInterval after the start or after the last line
// on that subject. A state that lasts is repeated after a quarter of the time so far, within the other two limits.
const (
	progressInterval  = 2 * time.Second
	minProgressRepeat = 4 * time.Second
	maxProgressRepeat = time.Minute
)

// progressLine is what one subject, such as a service, is waiting for.
type progressLine struct {
	subject string
	text    string
	state   progressState
}

// progressState is the part of a line whose change is worth another line in a log.
type progressState struct {
	trouble  api.State // of a container, unless it starts or stops as planned
	code     fsm.CauseCode
	obstacle string // a text that the cluster has no fields for, from withoutMeasures

	// step is what the container with that number does as planned: it starts, stays healthy or stops.
	step      api.State
	container int
}

var measureRE = regexp.MustCompile(`\b(\d+(\.\d+)?(%| ?[KMGT]i?B\b|B\b|ms|[smhd]))+`)

// withoutMeasures removes the durations, sizes and percentages, which change while the state does not.
func withoutMeasures(text string) string { return measureRE.ReplaceAllString(text, "") }

// Progress prints what a command is waiting for.
type Progress struct {
	out      io.Writer
	start    time.Time
	logged   map[progressLine]bool // without their texts
	loggedAt map[string]time.Time  // by subject
	quietAt  time.Time             // since when the log has had no line

	size  func() (width, height int) // of the terminal; nil for a log
	drawn int                        // lines that are on the terminal
	frame string                     // their text

	// requests are muted while a frame is drawn, because a report below the frame would keep it from being erased.
	requests *api.Sequence
	unmute   func()

	// width is that of a terminal that gets the lines of a log, but their repetitions in a status line.
	width     func() int
	hasStatus bool // that line is on the terminal
}

// NewProgress returns a progress report that writes lines to stderr.
func NewProgress(session *cli.Session) *Progress {
	p := &Progress{out: session.Stderr, start: time.Now(), quietAt: time.Now(),
		logged: map[progressLine]bool{}, loggedAt: map[string]time.Time{}}
	if session.HidesProgress() {
		p.out = io.Discard
	}
	return p
}

// newProgressInPlace is NewProgress with lines that a terminal updates in place. Until erase is called, all other
// output must go through the session that it returns.
func newProgressInPlace(session *cli.Session) (*Progress, *cli.Session) {
	p, shared := NewProgress(session), *session
	p.requests = session.Requests
	if canRedraw(session) {
		p.size = func() (int, int) { return terminalSize(session.Stderr) }
	}
	shared.Stdout, shared.Stderr = erasingWriter{p, session.Stdout}, erasingWriter{p, session.Stderr}
	return p, &shared
}

// newProgressWithStatus is NewProgress with a status line on a terminal, which erase removes. The cursor stays at the
// start of that line, so other output overwrites it and is never lost.
func newProgressWithStatus(session *cli.Session) *Progress {
	p := NewProgress(session)
	if canRedraw(session) {
		p.width = func() int {
			width, _ := terminalSize(session.Stderr)
			return width
		}
	}
	return p
}

// canRedraw reports whether the command has a terminal to itself. The next program in a pipeline may print there at any
// moment, such as a prompt for a password, which would be overwritten.
func canRedraw(session *cli.Session) bool {
	return cli.IsTerminal(session.Stdout) && cli.IsTerminal(session.Stderr) && os.Getenv("TERM") != "dumb"
}

func terminalSize(terminal io.Writer) (width, height int) {
	width, height, err := term.GetSize(int(terminal.(*os.File).Fd()))
	if err != nil || width == 0 || height == 0 {
		return 80, 24
	}
	return width, height
}

// erasingWriter takes the progress off the terminal before it writes. The next update draws it again below.
type erasingWriter struct {
	progress *Progress
	out      io.Writer
}

func (w erasingWriter) Write(p []byte) (int, error) {
	w.progress.erase()
	return w.out.Write(p)
}

// Show prints what is pending, if that is new or due to be repeated.
func (p *Progress) Show(pending string) {
	p.update([]progressLine{{"waiting", pending, progressState{obstacle: withoutMeasures(pending)}}})
}

// Repeat is Show for a caller that has printed the first line itself.
func (p *Progress) Repeat(pending string) {
	p.repeat(progressLine{subject: "waiting", text: pending}, 0)
}

func (p *Progress) update(lines []progressLine) {
	if p.size != nil {
		p.printStartFailures(lines)
		p.draw(lines)
		return
	}

	p.erase()
	elapsed := time.Since(p.start)
	for _, l := range lines {
		// A crash loop returns to the states that it has had, so each is printed only the first time.
		key := progressLine{subject: l.subject, state: l.state}
		tooSoon := min(elapsed, time.Since(p.loggedAt[l.subject])) < progressInterval
		if !p.logged[key] && !tooSoon && l.state.code != fsm.CauseHostRejected { // showHostAdvice prints that one
			fmt.Fprintf(p.out, "%s: %s\n", l.subject, cli.OneLine(l.text))
			p.logged[key] = true
			p.loggedAt[l.subject] = time.Now()
			p.quietAt = time.Now()
		}
	}

	if len(lines) > 0 {
		p.repeat(lines[0], len(lines)-1)
	}
}

// repeat shows that a wait goes on, with the current figures of its line.
func (p *Progress) repeat(l progressLine, others int) {
	elapsed := time.Since(p.start)
	text := fmt.Sprintf("%s (%s): %s", l.subject, formatElapsed(elapsed), withOthers(cli.OneLine(l.text), others))
	if p.width != nil && elapsed >= progressInterval {
		fmt.Fprint(p.out, "\x1b[?7l"+cutTo(text, p.width())+"\x1b[?7h\r")
		p.hasStatus = true
		return
	}

	interval := min(max(minProgressRepeat, p.quietAt.Sub(p.start)/4), maxProgressRepeat)
	if time.Since(p.quietAt) >= interval {
		fmt.Fprintln(p.out, text)
		p.quietAt = time.Now()
	}
}

func cutTo(text string, width int) string {
	if runes := []rune(text); len(runes) > width {
		return string(runes[:width-1]) + "…"
	}
	return text
}

// printStartFailures prints each reason why a container does not start once in full. Its hint comes last, where
// draw would cut it off.
func (p *Progress) printStartFailures(lines []progressLine) {
	for _, l := range lines {
		key := progressLine{subject: l.subject, state: l.state}
		failsToStart := l.state.trouble == api.StateStarting || l.state.trouble == api.StateCrashing
		if !failsToStart || p.logged[key] || l.state.code == fsm.CauseHostRejected { // see showHostAdvice
			continue
		}

		p.erase()
		fmt.Fprintf(p.out, "%s: %s\n", l.subject, cli.OneLine(l.text))
		p.logged[key] = true
	}
}

func formatElapsed(d time.Duration) string { return appspec.FormatDuration(d.Truncate(time.Second)) }

// draw replaces the lines on the terminal. Each must take exactly one row, and none may scroll out of view.
func (p *Progress) draw(lines []progressLine) {
	width, height := p.size()
	lines = lines[:min(len(lines), height-1)]
	frame := ""
	for _, l := range lines {
		text := fmt.Sprintf("%s (%s): %s", l.subject, formatElapsed(time.Since(p.start)), cli.OneLine(l.text))
		frame += cutTo(text, width) + "\n"
	}
	if frame != p.frame {
		p.erase()
		fmt.Fprint(p.out, "\x1b[?7l"+frame+"\x1b[?7h") // without wrapping, because a character may be two columns wide
		p.drawn, p.frame = len(lines), frame
		if p.drawn > 0 {
			p.unmute = p.requests.Mute()
		}
	}
}

func (p *Progress) erase() {
	if p.hasStatus {
		fmt.Fprint(p.out, "\x1b[K")
		p.hasStatus = false
	}
	if p.drawn > 0 {
		fmt.Fprintf(p.out, "\r\x1b[%dA\x1b[J", p.drawn)
		p.unmute()
	}
	p.drawn, p.frame = 0, ""
}
