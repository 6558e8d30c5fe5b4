package main

import (
	"fmt"
	"net/http"

	"orch/scripts/testkit/testutil"
)

// fakeEC2 adds TerminateInstances to the tests' fake EC2, so that the lab can report terminated
// machines through the API.
type fakeEC2 struct{ testutil.EC2 }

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
