package main

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchaws/autojoin"
	"orch/cmd/orchaws/aws"
	"orch/scripts/testkit/testutil"
)

// fakeBackupCluster is a leader that records its requests; scripts/test/machines uses a real one.
type fakeBackupCluster struct {
	id, repository string
	requests       []api.BackupInitRequest
	err            error
}

func (c *fakeBackupCluster) ReadStatus(context.Context) (autojoin.NodeStatus, error) {
	return autojoin.NodeStatus{Node: "n1", Leader: "n1", Cluster: c.id}, nil
}

func (c *fakeBackupCluster) RepositoryStatus(context.Context) (api.RepositoryStatus, error) {
	return api.RepositoryStatus{Repository: c.repository}, nil
}

func (c *fakeBackupCluster) InitBackups(_ context.Context, r api.BackupInitRequest) (api.BackupInitResult, error) {
	c.requests = append(c.requests, r)
	return api.BackupInitResult{}, c.err
}

func TestBackupRepositoryIsSetUpOnceWithOnePassword(t *testing.T) {
	url, _ := testutil.S3(t)
	bucket, err := aws.OpenBucket(t.Context(), url)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(err)
	cluster := &fakeBackupCluster{}
	var logged strings.Builder
	setup := &backupSetup{node: cluster, bucket: bucket, log: slog.New(slog.NewTextHandler(&logged, nil))}
	pass := func(when, id string, settled bool, wantRequests int) {
		t.Helper()
		cluster.id = id
		record, err := json.Marshal(autojoin.Record{Number: 1, Creator: "n1", Cluster: id, Settled: settled})
		must(errors.Join(err, bucket.Replace(t.Context(), 1, record)))
		if _, err := setup.reconcile(t.Context()); !errors.Is(err, cluster.err) || len(cluster.requests) != wantRequests {
			t.Fatalf("%s: %d requests, error = %v; want %d, %v", when, len(cluster.requests), err, wantRequests, cluster.err)
		}
	}
	pass("with a module that has no repository", "first", true, 0)
	must(bucket.WriteObject(t.Context(), backupRepositoryFile, []byte("s3://backups?region=r")))
	pass("before the cluster is final", "first", false, 0)
	cluster.err = errors.New("restic is not installed")
	pass("with a failure", "first", true, 1)
	cluster.err = nil
	pass("after a failure", "first", true, 2)
	pass("after a success", "first", true, 2)
	pass("in a new cluster", "second", true, 3)
	cluster.repository = "/mnt/backups"
	pass("with a user's repository", "third", true, 3)

	stored, err := bucket.ReadObject(t.Context(), backupPasswordFile)
	must(err)
	want := api.BackupInitRequest{Repository: "s3://backups?region=r", Password: strings.TrimSpace(string(stored)), InstanceRole: true}
	for _, got := range cluster.requests {
		if got != want || len(got.Password) < 26 {
			t.Errorf("request = %+v, want %+v with a long password", got, want)
		}
	}
	if strings.Contains(logged.String(), want.Password) {
		t.Errorf("the log has the password:\n%s", &logged)
	}
}
