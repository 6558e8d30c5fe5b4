package fsm

import "orch/fsm/appspec"

func suspendedJobSpec() appspec.Spec {
	return appspec.Spec{Name: "shop", Image: "shop:1", Jobs: map[string]appspec.Job{"report": {Schedule: "@daily", Command: []string{"report"}, Suspend: true}}}
}
