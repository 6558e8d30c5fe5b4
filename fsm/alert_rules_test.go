package fsm

import "orch/fsm/appspec"

func alertSpec() appspec.Spec {
	return appspec.Spec{Name: "web", Image: "web:1",
		Alert: appspec.AlertRules{Errors: "5%", P95: "2s", Memory: "off"}}.WithDefaults()
}

func alertSamples() map[string]Command {
	return map[string]Command{"05-put-service-level-19-alert": PutService{Spec: alertSpec()}}
}
