package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// TestReadme runs the commands under "Run it" in the README, and checks what their comments promise.
func TestReadme(t *testing.T) {
	runParallel(t)

	t.Run("as this user", func(t *testing.T) {
		followReadme(t, newClone(t, binaries.Engine, 3))
	})

	t.Run("without root or Docker", func(t *testing.T) {
		dev := newClone(t, "process", 3)
		dev.dropRoot()
		followReadme(t, dev)
	})
}

func followReadme(t *testing.T, dev *devCluster) {
	dev.env = append(dev.env, "ORCH_ADDR=run/node2/orchd.sock") // this machine may also have an installed node
	shell := &readmeShell{devCluster: dev, commands: readmeCommands(t)}

	if first := shell.next(); first != "make up" {
		t.Fatalf("the first command is %q, want make up", first)
	}
	dev.start()
	shell.variables = shell.next()

	shell.runNext() // sends the requests
	before := shell.waitForContainers(0)

	shell.repeatNext("the turn goes round, and the marked container answers", turnGoesRound)

	shell.runNext() // crashes a container
	if after := shell.waitForContainers(1); !slices.Equal(after, before) {
		t.Errorf("ports after the crash = %v, want %v", after, before)
	}

	stopRequests := requestUntilStopped(t, dev.urls[1:])
	if out := shell.runNext(); !strings.Contains(out, "acts/") {
		t.Errorf("response just after n1 was killed = %q, want one from a container", out)
	}
	shell.repeatNext("n1 is dead, and another node leads", func(out string) bool {
		return regexp.MustCompile(`(?m)^n1 .*dead`).MatchString(out) &&
			regexp.MustCompile(`(?m)^n[23] .*leader`).MatchString(out)
	})
	stopRequests()

	if len(shell.commands) > 0 {
		t.Errorf("the README has commands that this test does not run: %q", shell.commands)
	}

	dev.start() // checks that n1 serves again
	dev.checkDownLeavesNothing()
}

var (
	// markedContainer matches a line of `orchctl ps -o wide` with TURN 1.
	markedContainer    = regexp.MustCompile(`(?m)^(acts/\d+) .* True +1 `)
	answeringContainer = regexp.MustCompile(`X-Orch-Container: (acts/\d+)`)
)

// turnGoesRound reports whether each of three tables marks another container, which then answers.
func turnGoesRound(out string) bool {
	var answered []string
	for _, step := range strings.Split(out, "CONTAINER ")[1:] {
		marked, answer := markedContainer.FindAllStringSubmatch(step, -1), answeringContainer.FindStringSubmatch(step)
		if len(marked) != 1 || answer == nil || marked[0][1] != answer[1] {
			return false
		}
		answered = append(answered, answer[1])
	}

	slices.Sort(answered)
	return slices.Equal(answered, []string{"acts/1", "acts/2", "acts/3"})
}

// requestUntilStopped keeps sending requests to each URL. The test fails if one of them does. They are few, because
// each counts for autoscaling.
func requestUntilStopped(t *testing.T, urls []string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}

	var senders sync.WaitGroup
	for _, url := range urls {
		senders.Go(func() {
			for ticks := time.Tick(250 * time.Millisecond); ctx.Err() == nil; <-ticks {
				resp, err := client.Get(url + "api/v1/categories")
				if err != nil {
					t.Errorf("a request failed: %v", err)
					return
				}
				resp.Body.Close()

				if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusNoContent {
					t.Errorf("%s responded with %s, want a success", url, resp.Status)
				}
			}
		})
	}

	stop = func() {
		cancel()
		senders.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// readmeCommands returns the indented lines under "Run it", without their comments. What follows a pause of 5 s is a
// command of its own, so that the test can repeat it.
func readmeCommands(t *testing.T) []string {
	t.Helper()
	readme, err := os.ReadFile("../../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(readme), "\n## Run it\n")
	section, _, _ = strings.Cut(section, "\n## ")
	section = strings.ReplaceAll(section, "; sleep 5;", "\n    sleep 5;")

	var commands []string
	for _, line := range regexp.MustCompile(`(?m)^    [^#\n]+`).FindAllString(section, -1) {
		commands = append(commands, strings.TrimSpace(line))
	}
	return commands
}

// dropRoot runs the later commands as nobody, if the test runs as root.
func (c *devCluster) dropRoot() {
	c.t.Helper()
	if os.Geteuid() != 0 {
		return
	}

	const nobody = 65534
	if err := os.Chown(c.rootDir, nobody, nobody); err != nil {
		c.t.Fatal(err)
	}
	c.user = &syscall.Credential{Uid: nobody, Gid: nobody}
	c.env = append(c.env, "HOME="+c.rootDir, "GOTOOLCHAIN=local") // the Makefile's `go env` must download nothing
}

// readmeShell runs the README's commands in order.
type readmeShell struct {
	*devCluster
	commands  []string // those that have not run yet
	variables string   // the assignments that precede each command
}

func (s *readmeShell) next() string {
	s.t.Helper()
	if len(s.commands) == 0 {
		s.t.Fatal("the README has fewer commands than this test expects")
	}

	command := s.commands[0]
	s.commands = s.commands[1:]
	return command
}

func (s *readmeShell) runNext() string {
	s.t.Helper()
	return s.output(s.next())
}

func (s *readmeShell) output(command string) string {
	s.t.Helper()
	out, err := s.run([]string{"sh", "-euc", s.variables + "\n" + command})
	s.t.Logf("$ %s\n%s", command, out)
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

// repeatNext repeats the next command until its output matches, as a reader would on a slow machine.
func (s *readmeShell) repeatNext(want string, matches func(out string) bool) {
	s.t.Helper()
	command := s.next()

	err := testcluster.Poll(stepContext(s.t, s.t.Context(), 30*time.Second), time.Second, func() error {
		if !matches(s.output(command)) {
			return fmt.Errorf("%q does not show that %s", command, want)
		}
		return nil
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

// healthyContainer matches a line of `orchctl ps`, with its restarts and its port.
var healthyContainer = regexp.MustCompile(`(?m)^acts/\d+ +healthy +(\d+) .* n\d +(\d+)\b`)

// waitForContainers repeats the next command until it lists three healthy containers, of which at least
// minRestarted were restarted. It returns their ports.
func (s *readmeShell) waitForContainers(minRestarted int) (ports []string) {
	s.t.Helper()
	s.repeatNext(fmt.Sprintf("three containers are healthy, and %d restarted", minRestarted), func(out string) bool {
		ports = nil
		restarted := 0
		for _, match := range healthyContainer.FindAllStringSubmatch(out, -1) {
			ports = append(ports, match[2])
			if match[1] != "0" {
				restarted++
			}
		}
		return len(ports) == 3 && restarted >= minRestarted
	})
	return ports
}
