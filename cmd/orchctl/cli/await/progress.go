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
// on that subject. After progressRepeat without a line it gets one anyway, because CI systems end a silent job.
const (
	progressInterval = 2 * time.Second
	progressRepeat   = 90 * time.Second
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
}

// NewProgress returns a progress report that writes lines to stderr.
func NewProgress(session *cli.Session) *Progress {
	p := &Progress{out: session.Stderr, start: time.Now(), quietAt: time.Now(),
		logged: map[progressLine]bool{}, loggedAt: map[string]time.Time{}}
	if session.Output == "json" && !cli.IsTerminal(session.Stderr) { // a script may parse both streams together
		p.out = io.Discard
	}
	return p
}

// newProgressInPlace is NewProgress with lines that a terminal updates in place. Until erase is called, all other
// output must go through the session that it returns.
func newProgressInPlace(session *cli.Session) (*Progress, *cli.Session) {
	p, shared := NewProgress(session), *session
	// What goes into a pipe may reach the terminal at any moment, and would be overwritten.
	if cli.IsTerminal(session.Stdout) && cli.IsTerminal(session.Stderr) && os.Getenv("TERM") != "dumb" {
		p.size = func() (int, int) {
			width, height, err := term.GetSize(int(session.Stderr.(*os.File).Fd()))
			if err != nil || width == 0 || height == 0 {
				return 80, 24
			}
			return width, height
		}
	}
	shared.Stdout, shared.Stderr = erasingWriter{p, session.Stdout}, erasingWriter{p, session.Stderr}
	return p, &shared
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

// Show prints what is pending, if that is new.
func (p *Progress) Show(pending string) {
	p.update([]progressLine{{"waiting", pending, progressState{obstacle: withoutMeasures(pending)}}})
}

func (p *Progress) update(lines []progressLine) {
	if p.size != nil {
		p.printStartFailures(lines)
		p.draw(lines)
		return
	}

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

	if time.Since(p.quietAt) >= progressRepeat && len(lines) > 0 {
		fmt.Fprintf(p.out, "%s (%s): %s\n", lines[0].subject, formatElapsed(elapsed), cli.OneLine(lines[0].text))
		p.quietAt = time.Now()
	}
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
		text := []rune(fmt.Sprintf("%s (%s): %s", l.subject, formatElapsed(time.Since(p.start)), cli.OneLine(l.text)))
		if len(text) > width {
			text = append(text[:width-1], '…')
		}
		frame += string(text) + "\n"
	}
	if frame != p.frame {
		p.erase()
		fmt.Fprint(p.out, "\x1b[?7l"+frame+"\x1b[?7h") // without wrapping, because a character may be two columns wide
		p.drawn, p.frame = len(lines), frame
	}
}

func (p *Progress) erase() {
	if p.drawn > 0 {
		fmt.Fprintf(p.out, "\r\x1b[%dA\x1b[J", p.drawn)
	}
	p.drawn, p.frame = 0, ""
}
