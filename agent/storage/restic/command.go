// Package restic stores directories in a restic repository and restores them, by running the restic
// program, 0.14 or newer. It knows nothing of Raft or HTTP.
//
// A backup is an ordinary snapshot that holds one directory, named after the volume, and is
// described by its tags. Secrets reach restic only through its environment. No restic outlives the
// process that started it, and no lock of a running restic is removed.
package restic

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"orch/agent/lib/disk"
)

var (
	// ErrNotInstalled means that this machine has no restic, or one that is too old.
	ErrNotInstalled = errors.New("restic 0.14 or newer is not installed")
	// ErrNoRepository means that the location was read, and has no repository.
	ErrNoRepository = errors.New("the repository is missing; check its mount or bucket")
	// ErrPassword means that the repository exists and has another password.
	ErrPassword = errors.New("the password does not open the repository")
	// ErrLocked means that another restic has a conflicting lock.
	ErrLocked = errors.New("the repository is locked")
	// ErrFull means that the repository's disk or quota has no room for a write.
	ErrFull = errors.New("the repository is full")

	errUnreadable = errors.New("a snapshot cannot be read")
	errIncomplete = errors.New("some files could not be read")
	errRetries    = errors.New("the request keeps failing")
)

const (
	program = "restic"
	// interruptGrace is how long restic has to remove its lock before it is killed.
	interruptGrace = 10 * time.Second
	// maxErrorBytes is how much of the end of restic's error output is kept.
	maxErrorBytes = 16 << 10
	// maxQueryRetries limits the failed requests of a command that only reads a little. From 0.17 on,
	// restic would retry for a quarter of an hour, even with wrong credentials.
	maxQueryRetries = 3
)

// Credentials are the keys for an S3 bucket. Without them restic uses the instance role.
type Credentials struct {
	AccessKeyID     string `json:"access_key_id"`
	SecretAccessKey string `json:"secret_access_key"`
}

// Repository is a restic repository as one node uses it.
type Repository struct {
	Location    Location    `json:"location"`
	Password    string      `json:"password"`
	Credentials Credentials `json:"credentials"`
	SSH         SSHAccess   `json:"ssh,omitzero"`
	// ReadOnly refuses the commands that change the repository, and takes no lock.
	ReadOnly bool `json:"read_only,omitempty"`
	// StateDir is this node's private directory, for restic's cache. It is created if need be.
	StateDir string `json:"-"`
	// HelperSocket is where the helper process listens, which runs restic for Restore. If the socket
	// does not exist, this process runs it.
	HelperSocket string `json:"-"`
}

// Version is a release of restic.
type Version struct{ major, minor, patch int }

func (v Version) String() string { return fmt.Sprintf("%d.%d.%d", v.major, v.minor, v.patch) }

func (v Version) atLeast(minor int) bool { return v.major > 0 || v.minor >= minor }

// Installed returns the version of this machine's restic, or ErrNotInstalled.
func Installed(ctx context.Context) (v Version, err error) {
	out, err := exec.CommandContext(ctx, program, "version").Output()
	if errors.Is(err, exec.ErrNotFound) {
		return v, ErrNotInstalled
	}
	if err != nil {
		return v, fmt.Errorf("restic version: %w", err)
	}
	if _, err := fmt.Sscanf(string(out), "restic %d.%d.%d", &v.major, &v.minor, &v.patch); err != nil {
		return v, fmt.Errorf("%w: 'restic version' prints %.60q", ErrNotInstalled, out)
	}
	if !v.atLeast(14) {
		return v, fmt.Errorf("%w: found %s", ErrNotInstalled, v)
	}
	return v, nil
}

// invocation is one run of restic.
type invocation struct {
	args  []string
	dir   string
	stdin string
	// input, unless nil, writes the standard input instead.
	input  func(io.Writer) error
	stdout io.Writer
	// stderr, unless nil, also gets the error output.
	stderr io.Writer
	// maxRetries, unless 0, ends restic when it announces that many retries.
	maxRetries int
	// resumes marks a dump that runs within resumeIfFileMissing.
	resumes bool
}

// query returns the output of a command that only reads a little.
func (r Repository) query(ctx context.Context, args ...string) ([]byte, error) {
	var out bytes.Buffer
	err := r.run(ctx, invocation{args: args, stdout: &out, maxRetries: maxQueryRetries})
	return out.Bytes(), err
}

func (r Repository) execute(ctx context.Context, in invocation) error {
	stateDir, err := filepath.Abs(r.StateDir)
	if err == nil {
		err = os.MkdirAll(filepath.Join(stateDir, startedDir), 0o700)
	}
	if err == nil {
		err = dropCacheOfEarlierBoot(stateDir)
	}
	if err != nil {
		return fmt.Errorf("create restic's cache: %w", err)
	}

	if r.ReadOnly {
		if !slices.Contains([]string{"cat", "dump", "list", "ls", "restore", "snapshots"}, in.args[0]) {
			return fmt.Errorf("restic %s: the repository is only being read", in.args[0])
		}
		in.args = slices.Insert(slices.Clone(in.args), 1, "--no-lock")
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	stderr := &tailBuffer{changed: func(text []byte) {
		if in.repeatable() && retryOfMissingFile.Match(text) {
			cancel(errMissingFile)
		}
		if in.maxRetries > 0 && countRetries(string(text)) >= in.maxRetries {
			cancel(errRetries)
		}
	}}

	cmd := exec.CommandContext(ctx, program, in.args...)
	cmd.Env = r.environment(cmd.Environ(), filepath.Join(stateDir, cacheName))
	cmd.Dir = in.dir
	cmd.Stdin = strings.NewReader(in.stdin)
	cmd.Stdout = in.stdout
	cmd.Stderr = stderr
	if in.stderr != nil {
		cmd.Stderr = io.MultiWriter(stderr, in.stderr)
	}

	writeInput := func() {}
	if in.input != nil {
		if writeInput, err = pipeInput(cmd, in.input, cancel); err != nil {
			return fmt.Errorf("start restic: %w", err)
		}
	}

	// Before 0.17, only SIGINT makes restic remove its lock.
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, interruptGrace

	// An orphan would go on reading a directory that is written to again, and store the mixture. The
	// kernel sends this signal when the thread ends that started the process.
	cmd.SysProcAttr = killWithParent()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	err = cmd.Start()
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return ErrNotInstalled
	case err != nil:
		return fmt.Errorf("start restic: %w", err)
	}

	// restic must not inherit orchd's protection from the OOM killer. It works without this, too.
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", cmd.Process.Pid), []byte("500"), 0)
	forget := r.recordStart(cmd.Process.Pid, in.args)
	writeInput()

	if err = cmd.Wait(); err == nil {
		if err := r.syncChanges(in); err != nil {
			return err
		}
		forget()
	}

	return r.exitError(ctx, in, cmd.ProcessState, stderr, err)
}

// syncChanges completes a command's changes to a repository in a directory. restic syncs new files, but
// neither new directories nor removals, so a power cut would bring back its lock and deleted snapshots.
func (r Repository) syncChanges(in invocation) error {
	if !r.Location.IsDirectory() || slices.Contains(in.args, "--no-lock") {
		return nil
	}
	err := disk.SyncFileSystemOrAll(r.Location.Address)
	if err == nil || in.args[0] == "restore" { // a failing disk must not prevent a restore that has worked
		return nil
	}
	return fmt.Errorf("restic %s: %w", in.args[0], err)
}

func (r Repository) exitError(ctx context.Context, in invocation, state *os.ProcessState, stderr *tailBuffer, err error) error {
	switch full := r.fullReason(string(stderr.text)); {
	case err != nil && full != "" && (ctx.Err() == nil || context.Cause(ctx) == errRetries):
		return fmt.Errorf("%w (%s)", ErrFull, full)
	case ctx.Err() != nil && stderr.reason() != "": // such as the request that restic was retrying
		return fmt.Errorf("restic %s: %w: %s", in.args[0], context.Cause(ctx), stderr.reason())
	case ctx.Err() != nil:
		return fmt.Errorf("restic %s: %w", in.args[0], context.Cause(ctx))
	case err != nil && in.repeatable() && missingFile.Match(stderr.text):
		return fmt.Errorf("restic %s: %w: %s", in.args[0], errMissingFile, stderr.reason())
	case err != nil:
		return failure(in.args[0], state, stderr)
	}
	return nil
}

// countRetries leaves out the second look that restic 0.15 and 0.16 take at a damaged file.
func countRetries(stderr string) (n int) {
	for line := range strings.Lines(stderr) {
		if strings.Contains(line, "returned error, retrying") && !damage.MatchString(line) {
			n++
		}
	}
	return n
}

// environment keeps settings such as HTTPS_PROXY, but none that selects another repository or identity.
func (r Repository) environment(inherited []string, cacheDir string) []string {
	hasKeys := r.Credentials != Credentials{}
	env := slices.DeleteFunc(inherited, func(entry string) bool {
		if strings.HasPrefix(entry, "AWS_") {
			return hasKeys
		}
		return strings.HasPrefix(entry, "RESTIC_") || strings.HasPrefix(entry, "NOTIFY_SOCKET=")
	})
	env = append(env, "TZ=UTC", "RESTIC_REPOSITORY="+r.Location.Address, "RESTIC_PASSWORD="+r.Password, "RESTIC_CACHE_DIR="+cacheDir)
	if hasKeys {
		env = append(env, "AWS_ACCESS_KEY_ID="+r.Credentials.AccessKeyID, "AWS_SECRET_ACCESS_KEY="+r.Credentials.SecretAccessKey)
	}
	if r.Location.Region != "" {
		env = append(env, "AWS_DEFAULT_REGION="+r.Location.Region)
	}
	return env
}

var missingConfig = regexp.MustCompile(`unable to open config file: .*(specified (key|bucket) does not exist|no such file or directory|file does not exist)`)

// failure classifies an exit. Before 0.17, only the text tells these apart.
func failure(command string, state *os.ProcessState, stderr *tailBuffer) error {
	const codeIncomplete, codeNoRepository, codeLocked, codePassword = 3, 10, 11, 12
	code, text := state.ExitCode(), string(stderr.text)
	switch {
	case code == codeNoRepository || (code == 1 && missingConfig.MatchString(text)):
		return ErrNoRepository
	case code == codePassword || (code == 1 && strings.Contains(text, "wrong password or no key found")):
		return ErrPassword
	case code == codeLocked || (code == 1 && strings.Contains(text, "repository is already locked")):
		_, holder, _ := strings.Cut(text, "repository is already locked ")
		holder, _, _ = strings.Cut(holder, " (UID")
		return fmt.Errorf("%w %.100s; the lock of a restic that died expires after %.0f minutes", ErrLocked, holder, lockLifetime.Minutes())
	case code == codeIncomplete && command == "backup":
		first, _, _ := strings.Cut(text, "\n")
		return fmt.Errorf("restic backup: %w: %.300s", errIncomplete, first)
	case command == "backup" && strings.Contains(text, "Error loading snapshot"):
		return fmt.Errorf("restic backup: %w: %s", errUnreadable, stderr.reason())
	case code < 0 || stderr.reason() == "":
		return fmt.Errorf("restic %s: %s", command, state)
	}

	return fmt.Errorf("restic %s: %s", command, stderr.reason())
}

// tailBuffer keeps the end of what is written to it.
type tailBuffer struct {
	text    []byte
	changed func(text []byte) // may be nil
}

func (b *tailBuffer) Write(p []byte) (int, error) {
	b.text = append(b.text, p...)
	b.text = b.text[max(0, len(b.text)-maxErrorBytes):]
	if b.changed != nil {
		b.changed(b.text)
	}
	return len(p), nil
}

// reason returns the line that best explains a failure: the fatal error, or else the first line,
// because a stack trace may follow it.
func (b *tailBuffer) reason() (reason string) {
	for line := range strings.Lines(string(b.text)) {
		line = strings.TrimSpace(strings.ReplaceAll(line, "\x1b[2K", ""))
		if message, ok := cutJSONMessage(line); ok {
			line, _, _ = strings.Cut(message, "\n")
		}
		if strings.Contains(line, "signal interrupt received") { // what follows is caused by that
			break
		}

		if _, cause, ok := strings.Cut(line, "returned error, retrying after "); ok {
			_, line, _ = strings.Cut(cause, ": ")
		}

		fatal, isFatal := strings.CutPrefix(line, "Fatal: ")
		// The count of errors says less than the first of them.
		isErrorCount := strings.HasPrefix(fatal, "There were ")
		if reason == "" || (isFatal && !isErrorCount) {
			reason = fatal
		}
	}

	return fmt.Sprintf("%.400s", reason)
}

// cutJSONMessage returns the text of an error that restic 0.18 or newer prints with --json.
func cutJSONMessage(line string) (string, bool) {
	var e struct{ Message string }
	err := json.Unmarshal([]byte(line), &e)
	return e.Message, err == nil && e.Message != ""
}
