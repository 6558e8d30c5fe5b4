package takeover

import (
	"context"
	"errors"
	"io"
)

// export is not reached, because a Mac's Docker runs in a virtual machine, which findContainersDir refuses.
func export(context.Context, io.Writer, string) error { return errors.ErrUnsupported }
