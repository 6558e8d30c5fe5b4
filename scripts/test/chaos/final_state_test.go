package chaos

import "testing"

func TestCountDeadContainersAllowsOneSparePerRunning(t *testing.T) {
	for listing, want := range map[string]int{
		"12\na running\nb-spare created":                    0,
		"12\na running\nb created":                          1,
		"12\na exited\nb-spare created":                     2,
		"12\na running\nb-spare created\nc-spare created\n": 1,
	} {
		if got := countDeadContainers(listing); got != want {
			t.Errorf("countDeadContainers(%q) = %d, want %d", listing, got, want)
		}
	}
}
