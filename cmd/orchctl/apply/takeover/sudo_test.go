package takeover

import "testing"

func TestSudoCommandNamesTheSettings(t *testing.T) {
	got := sudoCommand([]string{"ORCH_CONTEXT=live", "PATH=/bin", "HOME=a", "COMPOSE_FILE=a", "ORCH_A;b=c"})
	if want := "sudo --preserve-env=COMPOSE_FILE,HOME,ORCH_CONTEXT"; got != want {
		t.Errorf("command = %q, want %q", got, want)
	}
}
