package selection

import (
	"context"
	"errors"

	"orch/agent/api"
	"orch/fsm"
)

// maxOriginalsPerRequest keeps a command below its size limit, even with the longest names.
const maxOriginalsPerRequest = 50

// RecordOriginalNames stores original names in a project. The records of one name must be next to each other,
// because a request replaces all of them.
func RecordOriginalNames(ctx context.Context, c *api.Client, project string, records []fsm.OriginalName) error {
	for len(records) > 0 {
		end := min(len(records), maxOriginalsPerRequest)
		for end < len(records) && records[end].Name == records[end-1].Name {
			end++
		}

		_, err := c.DefineNames(ctx, project, api.ProjectNames{Originals: records[:end]})
		if err != nil && !errors.Is(err, fsm.ErrLimit) { // a project without room can still be updated
			return err
		}
		records = records[end:]
	}
	return nil
}
