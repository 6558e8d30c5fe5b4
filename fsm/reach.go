package fsm

// Reach says how far a request gets on a container's declared port. Zero means nowhere, or unknown.
type Reach int

// Each value includes the one before.
const (
	ReachPort Reach = 1 // the port accepts connections
	ReachHTTP Reach = 2 // it gives an HTTP response, of any status
)

// ReachOf returns what RecordReach has recorded for a build.
func (sv Service) ReachOf(build uint64) (reach Reach) {
	for i := range sv.Revisions {
		if r := &sv.Revisions[i]; r.Build == build {
			reach = max(reach, r.Reach)
		}
	}
	return reach
}
