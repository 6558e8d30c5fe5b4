package storage

import (
	"testing"

	"orch/agent/storage/restic"
)

func TestRepositoryOnThisMachineIsRecognized(t *testing.T) {
	for address, want := range map[string]bool{
		"/dev/shm":                          true,
		"/proc":                             false, // like a network mount, it is not on a disk
		t.TempDir() + "/missing":            false,
		"s3:http://127.0.0.1/backups":       true,
		"sftp://backup@localhost/orch":      true,
		"s3:https://s3.example.com/backups": false,
		"sftp://backup@example.com/orch":    false,
	} {
		if got := isOnThisMachine(restic.Location{Address: address}); got != want {
			t.Errorf("isOnThisMachine(%s) = %t, want %t", address, got, want)
		}
	}
}
