package agent

import "context"

// ImageID returns the ID that an image has on this node's engine, or "" if the image is
// missing or the engine does not respond.
//
// Deprecated: Use Image, which also returns the fingerprint and the digest.
func (n *Node) ImageID(ctx context.Context, image string) string {
	if n.imageService.docker == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, imageTimeout)
	defer cancel()
	local, err := n.imageService.docker.Image(ctx, image)
	if err != nil {
		n.log.Warn("cannot look up the image ID", "image", image, "reason", err)
	}
	return local.ID
}
