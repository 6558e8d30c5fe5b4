package apply

import (
	"errors"

	"orch/fsm"
)

// copyPreviewData gives a preview's new volumes a copy of the parent's, and waits for that. The
// volumes' names are reserved by then, and no service of specs has been applied in this run.
func (a *applier) copyPreviewData([]fsm.Spec) error {
	return errors.New("--with-data is not available")
}
