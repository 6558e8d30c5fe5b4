package restic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// SSHAccess is the content of the two files that ssh needs for an SFTP repository.
type SSHAccess struct {
	Key        string `json:"key"`
	KnownHosts string `json:"known_hosts"`
}

// sftpURL captures the user, host, port and directory. None can be taken for an option of ssh.
var sftpURL = regexp.MustCompile(`^sftp://(\w[\w.-]*)@(\w[\w.-]*|\[[0-9A-Fa-f:.]+\])(?::([0-9]{1,5}))?/([\w/.-]+)$`)

// IsSFTP reports whether the repository is on an SFTP server.
func (l Location) IsSFTP() bool { return strings.HasPrefix(l.Address, "sftp:") }

func sftpLocation(text string) (Location, error) {
	m := sftpURL.FindStringSubmatch(text)
	if m == nil {
		return Location{}, errors.New("invalid repository: expected sftp://USER@HOST[:PORT]/DIRECTORY, without a password; the directory may contain only letters, digits and / . _ -")
	}
	return Location{Address: strings.TrimSuffix(text, m[4]) + path.Clean(m[4])}, nil
}

// sshCommand uses none of the machine's settings, identities or known hosts, and notices a lost server.
const sshCommand = "ssh -F /dev/null -o BatchMode=yes -o IdentitiesOnly=yes -o IdentityAgent=none -o StrictHostKeyChecking=yes " +
	"-o GlobalKnownHostsFile=/dev/null -o UpdateHostKeys=no -o CheckHostIP=no -o ConnectTimeout=20 -o ServerAliveInterval=30 -o LogLevel=ERROR"

// run runs restic, with the ssh command that an SFTP repository needs.
func (r Repository) run(ctx context.Context, in invocation) error {
	m := sftpURL.FindStringSubmatch(r.Location.Address)
	if m == nil {
		return r.execute(ctx, in)
	}

	var paths []string
	for _, content := range []string{r.SSH.Key, r.SSH.KnownHosts, ""} {
		// The files are unlinked before they are written, so that a crash leaves no key behind.
		f, err := os.CreateTemp("", "orch-ssh")
		if err != nil {
			return fmt.Errorf("create a file for ssh: %w", err)
		}
		defer f.Close()

		if err = os.Remove(f.Name()); err == nil {
			_, err = io.WriteString(f, content+"\n")
		}
		if err != nil {
			return fmt.Errorf("write a file for ssh: %w", err)
		}
		paths = append(paths, fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd()))
	}

	key := paths[0]
	knownHosts := paths[1]
	logFile := paths[2]
	option := fmt.Sprintf("--option=sftp.command=%s -i %s -o UserKnownHostsFile=%s -E %s -l %s -p %s -s %s sftp",
		sshCommand, key, knownHosts, logFile, m[1], cmp.Or(m[3], "22"), strings.Trim(m[2], "[]"))
	in.args = slices.Insert(slices.Clone(in.args), 1, option)
	err := r.execute(ctx, in)

	// restic only says that the connection was closed. The last line of ssh's log says why.
	log, _ := os.ReadFile(logFile)
	if text := strings.TrimSpace(string(log)); err != nil && text != "" {
		return fmt.Errorf("%.300s (%w)", text[strings.LastIndexByte(text, '\n')+1:], err)
	}

	return err
}
