package aws

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

func openTestInstances(t *testing.T, url string) *Instances {
	t.Helper()
	for name, value := range map[string]string{ // keep the SDK from looking anywhere else
		"AWS_EC2_METADATA_DISABLED": "true",
		"AWS_ENDPOINT_URL_EC2":      url,
		"AWS_ACCESS_KEY_ID":         "tester",
		"AWS_SECRET_ACCESS_KEY":     "secret",
		"AWS_SESSION_TOKEN":         "",
		"AWS_CONFIG_FILE":           "/dev/null", "AWS_SHARED_CREDENTIALS_FILE": "/dev/null",
	} {
		t.Setenv(name, value)
	}
	x, err := OpenInstances(t.Context(), "eu-west-1")
	if err != nil {
		t.Fatal(err)
	}
	if x.endpoint != url {
		t.Fatalf("endpoint = %s, want the test server", x.endpoint)
	}
	return x
}

// TestElasticIPsMoveOnlyFromLostInstances checks that an address on a lost instance, or on none,
// moves to a free one, and that the others stay.
func TestElasticIPsMoveOnlyFromLostInstances(t *testing.T) {
	var ec2 testutil.EC2
	s := httptest.NewServer(&ec2)
	defer s.Close()
	x := openTestInstances(t, s.URL)
	id := func(n int) string { return fmt.Sprintf("i-%017x", n) }
	for n := 1; n <= 3; n++ {
		ec2.Attach(testutil.Interface{
			ID:       fmt.Sprintf("eni-%d", n),
			Instance: id(n),
			Primary:  fmt.Sprintf("10.0.%d.4", n),
			Second:   fmt.Sprintf("10.0.%d.5", n),
		})
	}
	ec2.Allocate("192.0.2.1", movableTag+"=ours")
	ec2.Allocate("192.0.2.2", movableTag+"=ours")
	ec2.Allocate("192.0.2.3", movableTag+"=theirs")
	a := NewAddresses(x, "ours")
	point := func(want string, changed bool, to ...string) {
		t.Helper()
		moved, err := a.Publish(t.Context(), to)
		got := strings.Join([]string{ec2.InstanceFor("192.0.2.1"), ec2.InstanceFor("192.0.2.2"), ec2.InstanceFor("192.0.2.3")}, " ")
		if err != nil || moved != changed || got != want {
			t.Errorf("Point(%q) = %t, %v; addresses at %q, want %q", to, moved, err, got, want)
		}
	}
	point(id(1)+" "+id(2)+" ", true, id(1), id(2), id(3))
	point(id(1)+" "+id(2)+" ", false, id(1), id(2), id(3))
	point(id(3)+" "+id(2)+" ", true, id(2), id(3))
	point(id(3)+" "+id(2)+" ", false, id(1), id(2), id(3)) // the instance is back, but no address moves for that
	ec2.Terminate(id(2))
	point(id(3)+" "+id(1)+" ", true, id(1), id(3))
	if at, err := a.Published(t.Context()); err != nil || !slices.Equal(at, []string{id(3), id(1)}) {
		t.Errorf("Points = %q, %v; want instances 3 and 1", at, err)
	}
	if moved, err := a.Publish(t.Context(), []string{id(1)}); moved || err != nil {
		t.Errorf("one instance for two addresses: %t, %v; want no change", moved, err)
	}
	ec2.Refuse("AssociateAddress", true)
	if moved, err := a.Publish(t.Context(), []string{id(1), "i-0123456789abcdef0"}); moved || err == nil ||
		!strings.Contains(err.Error(), "free secondary private address for 192.0.2.1") {
		t.Errorf("instance without a secondary address: %t, %v; want an error", moved, err)
	}
	ec2.Attach(testutil.Interface{ID: "eni-2", Instance: id(4), Primary: "10.0.2.4", Second: "10.0.2.5"}) // the replacement instance
	if moved, err := a.Publish(t.Context(), []string{id(1), id(4)}); moved || err == nil ||
		!strings.Contains(err.Error(), "associate 192.0.2.1 with "+id(4)+": UnauthorizedOperation") {
		t.Errorf("without permission: %t, %v; want UnauthorizedOperation", moved, err)
	}
	ec2.Refuse("DescribeAddresses", true)
	if _, err := a.Published(t.Context()); err == nil || !strings.Contains(err.Error(), "describe addresses: UnauthorizedOperation") {
		t.Error(err)
	}
}
