package backup

import (
	"crypto/ed25519"
	"encoding/pem"
	"os"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

func TestBackupInitReadsCredentials(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "from-env")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s=1")
	t.Setenv("AWS_SESSION_TOKEN", "")
	const profile = "[default]\r\naws_access_key_id = from-file\r\naws_secret_access_key = s=1\r\n"
	for _, c := range []struct {
		repository, file string
		role             bool
		wantID, wantErr  string
	}{
		{repository: "s3://backups", wantID: "from-env"},
		{repository: "s3://backups", role: true},
		{repository: "/mnt/backups"},
		{repository: "sftp://u@box.example/orch"},
		{repository: "s3://backups", file: profile, wantID: "from-file"},
		{repository: "s3://backups", file: "export AWS_ACCESS_KEY_ID='from-file'\nAWS_SECRET_ACCESS_KEY=\"s=1\"", wantID: "from-file"},
		{repository: "s3://backups", file: "\ufeff" + profile[len("[default]\r\n"):], wantID: "from-file"},
		{repository: "s3://backups", file: profile + profile, wantErr: "several access keys"},
		{repository: "s3://backups", file: profile + "aws_session_token=t", wantErr: "will expire"},
		{repository: "s3://backups", file: "AWS_ACCESS_KEY_ID=from-file", wantErr: "expected the lines"},
		{repository: "backups", wantErr: "absolute directory"},
	} {
		request, file := api.BackupInitRequest{Repository: c.repository, InstanceRole: c.role}, ""
		if c.file != "" {
			file = "-"
		}
		err := Commands{&cli.Session{}}.readBackupSecrets(&request, strings.NewReader(c.file), "", file)
		if (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%+v: %v", c, err)
		}
		if request.AccessKeyID != c.wantID || (request.SecretAccessKey == "s=1") != (c.wantID != "") {
			t.Errorf("%+v: request = %+v", c, request)
		}
	}
}

func TestBackupPasswordIsNotDecoded(t *testing.T) {
	commands, request := Commands{&cli.Session{}}, api.BackupInitRequest{Repository: "/mnt/backups"}
	err := commands.readBackupSecrets(&request, strings.NewReader("\ufeffcaf\xe9\r\n"), "-", "")
	if want := "\ufeffcaf\xe9"; err != nil || request.Password != want {
		t.Errorf("password = %q, %v; want %q", request.Password, err, want)
	}
	err = commands.readBackupSecrets(&request, strings.NewReader("\xff\xfea\x00"), "-", "")
	if err == nil || !strings.Contains(err.Error(), "save it as UTF-8") {
		t.Errorf("error for UTF-16 = %v, want advice to use UTF-8", err)
	}
}

func TestBackupInitReadsSSHFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	public, private, _ := ed25519.GenerateKey(nil)
	block, _ := ssh.MarshalPrivateKey(private, "")
	hostKey, _ := ssh.NewPublicKey(public)
	key := string(pem.EncodeToMemory(block))
	if err := os.WriteFile("key", []byte("\ufeff"+strings.ReplaceAll(key, "\n", "\r\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile("hosts", []byte("# comment\n[box.example]:23 "+string(ssh.MarshalAuthorizedKey(hostKey))), 0o600); err != nil {
		t.Fatal(err)
	}
	var request api.BackupInitRequest
	if err := readSSHFiles(&request, nil, "key", "hosts"); err != nil || request.SSHKey+"\n" != key {
		t.Errorf("key = %q, %v; want %q", request.SSHKey, err, key)
	}
	if err := readSSHFiles(&request, nil, "hosts", "hosts"); err == nil || !strings.Contains(err.Error(), "expected a private key") {
		t.Errorf("error = %v, want %q", err, "expected a private key")
	}
	if err := readSSHFiles(&request, nil, "key", "key"); err == nil || !strings.Contains(err.Error(), "ssh-keyscan") {
		t.Errorf("error = %v, want %q", err, "ssh-keyscan")
	}
}
