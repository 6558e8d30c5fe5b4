package node_test

import (
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

// A member refuses a join with a token, but takes one without as the confirmation of new addresses.
func TestJoinSendsPipedTokenToMember(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	for _, token := range []string{"orch1-x", ""} {
		if _, err := c.WithInput([]byte(token), "join 127.0.0.1:7480"); err != nil {
			t.Fatal(err)
		}
		c.Mu.Lock()
		if c.JoinedWith != token {
			t.Errorf("token = %q, want %q", c.JoinedWith, token)
		}
		c.Mu.Unlock()
	}
}
