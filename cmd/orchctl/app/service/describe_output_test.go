package service

import (
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestOOMKillIsShownAfterManyLaterEvents(t *testing.T) {
	kill := api.Event{Kind: fsm.EventOOMKilled, At: time.Now(), Service: "web", Node: "n1", Reason: "out of memory"}
	later := slices.Repeat([]api.Event{{Kind: "scale-up"}, {Kind: "scale-down"}}, maxEvents)
	var out strings.Builder
	description{Events: append([]api.Event{kill}, later...)}.Write(&out, false)
	if second := strings.Split(out.String(), "\n")[1]; !strings.HasSuffix(second, "ago on n1: out of memory") {
		t.Errorf("second line = %q, want the kill", second)
	}
}

func TestConfigHasTheAlertsThatAreSet(t *testing.T) {
	for rules, want := range map[appspec.AlertRules]string{
		{}: "", {P95: "2s"}: "p95=2s", {Errors: "5%", Memory: "off"}: "errors=5% memory=off",
	} {
		if got := strings.Join(describedConfig(appspec.Spec{Alert: rules})["alert"], " "); got != want {
			t.Errorf("alert of %+v = %q, want %q", rules, got, want)
		}
	}
}

func TestConfigHasMaxInFlightIfItIsSet(t *testing.T) {
	for limit, want := range map[int]string{0: "", 8: "8"} {
		if got := strings.Join(describedConfig(appspec.Spec{MaxInFlight: limit})["max_in_flight"], " "); got != want {
			t.Errorf("max_in_flight = %q, want %q", got, want)
		}
	}
}
