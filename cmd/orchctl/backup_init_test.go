package main

import (
	"strings"
	"testing"

	"orch/agent/api"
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
		{repository: "s3://backups", file: profile, wantID: "from-file"},
		{repository: "s3://backups", file: "export AWS_ACCESS_KEY_ID='from-file'\nAWS_SECRET_ACCESS_KEY=\"s=1\"", wantID: "from-file"},
		{repository: "s3://backups", file: profile + profile, wantErr: "several access keys"},
		{repository: "s3://backups", file: profile + "aws_session_token=t", wantErr: "will expire"},
		{repository: "s3://backups", file: "AWS_ACCESS_KEY_ID=from-file", wantErr: "expected the lines"},
		{repository: "backups", wantErr: "absolute directory"},
	} {
		request, file := api.BackupInitRequest{Repository: c.repository, InstanceRole: c.role}, ""
		if c.file != "" {
			file = "-"
		}
		err := new(app).readBackupSecrets(&request, strings.NewReader(c.file), "", file)
		if (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%+v: %v", c, err)
		}
		if request.AccessKeyID != c.wantID || (request.SecretAccessKey == "s=1") != (c.wantID != "") {
			t.Errorf("%+v: request = %+v", c, request)
		}
	}
}
