package api

// PlannedChange says why a service lacks healthy containers although nothing is wrong.
type PlannedChange string

// The values of ServiceStatus.Planned.
const (
	PlannedRollback PlannedChange = "rollback" // its project is being rolled back with its data
	PlannedUpdate   PlannedChange = "update"   // a container has stopped before its replacement is healthy
	PlannedVolume   PlannedChange = "volume"   // one of its volumes is being moved, copied or restored
	PlannedStart    PlannedChange = "start"    // a container is starting, also after a pause for a volume
	PlannedRun      PlannedChange = "run"      // it runs once, and so is never healthy
)
