package cli

import (
	"fmt"
	"strings"

	"orch/agent/api"
)

// RequestAlert says that a service is failing or slow.
type RequestAlert struct {
	api.RequestAlert
	Service string
	State   string // "failing" or "slow"
}

// RequestAlerts lists the alerts of the services. They are not among the StatusProblems.
func RequestAlerts(services ...api.ServiceStatus) (list []RequestAlert) {
	for _, v := range services {
		if v.Failing != nil {
			list = append(list, RequestAlert{*v.Failing, v.Name, "failing"})
		}
		if v.Slow != nil {
			list = append(list, RequestAlert{*v.Slow, v.Name, "slow"})
		}
	}
	return list
}

// Summary says what is wrong, and since when.
func (a RequestAlert) Summary() string {
	since := a.Since.Local().Format("2006-01-02 15:04")
	return OneLine(fmt.Sprintf("%s is %s since %s: %s", a.Service, a.State, since, a.Reason))
}

// ServiceState returns the state for display: failing and slow replace healthy, and follow any other.
func ServiceState(v api.ServiceStatus, separator string) string {
	states := []string{string(v.State)}
	for _, a := range RequestAlerts(v) {
		states = append(states, a.State)
	}
	if v.State == api.StateHealthy && len(states) > 1 {
		states = states[1:]
	}
	return strings.Join(states, separator)
}
