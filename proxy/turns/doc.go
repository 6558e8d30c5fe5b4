// Package turns hands out the turns of a service on one node. A turn is a number from the cluster's replicated
// counter, and selects the container that serves a request. So all nodes together balance like one round robin.
//
// A request normally spends a turn of a leased range, without a lock or an allocation (allocator.go). A service
// with exact turns waits for the counter instead (exact.go). While the counter does not respond, the node counts
// on its own, so requests are served without a quorum.
//
// One goroutine per service takes the ranges from the Counter (refiller.go). Its commands also report the usage
// on which autoscaling decides (usage.go).
package turns
