package docker

import "context"

// listensInOtherNamespace is always true, because the engine runs in a virtual machine.
func listensInOtherNamespace(context.Context, string) bool { return true }
