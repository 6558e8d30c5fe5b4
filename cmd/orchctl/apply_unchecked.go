package main

import (
	"errors"
	"fmt"
)

// uncheckedImagesError returns an error for each service whose only possible change is a new image,
// if the look-up did not finish. Success would claim that the service runs what its tag points to.
// The exception is a registry that is down, for which 'pull: missing' allows the cluster's image.
func uncheckedImagesError(plans []applyResult) (err error) {
	for _, p := range plans {
		if p.ImageUnchecked && !p.RegistryDown && len(p.Changes) == 0 {
			err = errors.Join(err, fmt.Errorf("service %s: could not check for a new image, so it keeps the one that it has: apply again or through another node, or set 'pull: never' if the nodes cannot reach its registry",
				p.Service))
		}
	}
	return err
}
