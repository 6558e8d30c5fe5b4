package main

import (
	"fmt"
	"net/http"

	"orch/scripts/local"
)

// fakeEC2 is the stand-in of the tests. The lab tells it what becomes of a machine as anybody would.
type fakeEC2 struct{ local.EC2 }

func (e *fakeEC2) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.FormValue("Action") != "TerminateInstances" {
		e.EC2.ServeHTTP(w, r)
		return
	}
	for i := 1; r.Form.Has(fmt.Sprintf("InstanceId.%d", i)); i++ {
		e.Terminate(r.Form.Get(fmt.Sprintf("InstanceId.%d", i)))
	}
	fmt.Fprint(w, "<TerminateInstancesResponse/>")
}
