package agent

import (
	"bytes"
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/scripts/testkit/testutil"
)

// startSFTP starts OpenSSH's server on loopback. It returns a URL that an absolute path completes, the
// client's private key, and a line of known_hosts.
func startSFTP(t *testing.T) (url, key, knownHosts string) {
	t.Helper()
	testutil.SlowTier(t)
	sshd, err := exec.LookPath("sshd")
	if err != nil || os.Geteuid() != 0 || os.MkdirAll("/run/sshd", 0o755) != nil {
		testutil.Missing(t, "needs root and sshd: apt install openssh-server")
	}
	file, addr := filepath.Join(t.TempDir(), "key"), testutil.ReserveAddr()
	keys, err := exec.Command("sh", "-ec", `ssh-keygen -q -t ed25519 -N '' -f "$0"; cat "$0.pub" "$0"`, file).Output()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(sshd, "-D", "-f", os.DevNull, "-h", file, "-oListenAddress="+addr, "-oAuthorizedKeysFile="+file+".pub", "-oPidFile=none",
		"-oStrictModes=no", "-oAuthenticationMethods=publickey", "-oSubsystem=sftp internal-sftp", "-oForceCommand=internal-sftp")
	wait, err := testutil.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); wait() })
	testutil.WaitFor(t, "sshd listens", func() bool {
		c, err := net.Dial("tcp", addr)
		return err == nil && c.Close() == nil
	})
	public, key, _ := strings.Cut(string(keys), "\n")
	return "sftp://root@" + addr + "/", key, "[" + strings.Replace(addr, ":", "]:", 1) + " " + public
}

func TestBackupsOverSFTP(t *testing.T) {
	t.Parallel()
	request := existingRepository(t)
	url, key, knownHosts := startSFTP(t)
	_, otherKey, otherHost := startSFTP(t)
	node := startCluster(t, "n1")[0]
	request.Repository = url + request.Repository
	node.initBackups(request, "needs --ssh-key")
	for _, c := range []struct{ key, knownHosts, wantErr string }{
		{key, "", "both an SSH key and known hosts"},
		{key, otherHost, "Host key verification failed"},
		{key, strings.Fields(knownHosts)[0] + " ssh-ed25519 " + strings.Fields(otherHost)[2], "Host key verification failed"},
		{otherKey, knownHosts, "Permission denied"},
		{key, knownHosts, ""},
		{"", "", ""}, // keeps the stored ones
	} {
		request.SSHKey, request.KnownHosts = c.key, c.knownHosts
		node.initBackups(request, c.wantErr)
	}
	node.addBackedUpVolume()
	if _, err := node.RestoreVolume(t.Context(), "db", api.RestoreRequest{From: node.waitForBackups(1, "")[0].ID, As: "copy"}); err != nil {
		t.Fatal(err)
	}
	node.waitFor("the file is restored", func(context.Context) error {
		_, err := os.Stat(filepath.Join(node.cfg.DataDir, "volumes", "copy", "file"))
		return err
	})
	var state bytes.Buffer
	if err := node.Archive(t.Context(), false, &state); err != nil || strings.Contains(state.String(), "PRIVATE KEY") {
		t.Errorf("the snapshot has the key, or failed: %v", err)
	}
	request = api.BackupInitRequest{Repository: url + t.TempDir() + "/new", SSHKey: key, KnownHosts: knownHosts, Replace: true}
	if !node.initBackups(request, "").Created {
		t.Error("no repository was created in a new directory")
	}
}
