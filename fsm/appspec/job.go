package appspec

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"orch/fsm/lazyregexp"
)

const maxJobs = 20 // per service

// Job is a command that runs on a schedule, in a new container of the service.
type Job struct {
	Schedule string `json:"schedule" yaml:"schedule"`
	// Timezone is the IANA zone of the schedule. Empty means UTC.
	Timezone string   `json:"timezone,omitempty" yaml:"timezone,omitempty"`
	Command  []string `json:"command" yaml:"command"`
	// Timeout limits one run; zero is no limit.
	Timeout Duration `json:"timeout,omitempty" yaml:"timeout,omitempty"`
	// Suspend turns the schedule off. A user can still request a run.
	Suspend bool `json:"suspend,omitempty" yaml:"suspend,omitempty" level:"18"`
}

// ScheduleKey changes whenever the job's due times have to be computed again. That includes the end
// of a suspension, whose runs are not made up.
func (j Job) ScheduleKey() string {
	if j.Suspend {
		return "suspended"
	}
	return j.Schedule + " " + j.Zone()
}

var jobNameRE = lazyregexp.New(`^[a-z][a-z0-9_-]{0,30}$`)

func (s Spec) checkJobs(check func(ok bool, key string, value any, want string)) {
	if len(s.Jobs) > maxJobs {
		check(false, "jobs", len(s.Jobs), fmt.Sprintf("at most %d jobs", maxJobs))
		return
	}

	for _, name := range slices.Sorted(maps.Keys(s.Jobs)) {
		job, key := s.Jobs[name], "jobs."+name
		check(jobNameRE.MatchString(name), key, strconv.Quote(name),
			"a lower-case letter followed by up to 30 lower-case letters, digits, dashes and underscores")
		if _, err := parseSchedule(job.Schedule); err != nil {
			check(false, key+".schedule", strconv.Quote(job.Schedule), err.Error())
		}

		_, err := job.location()
		check(err == nil, key+".timezone", strconv.Quote(job.Timezone), "an IANA time zone such as Europe/Berlin; omit it for UTC")
		check(len(job.Command) > 0, key+".command", "", "required: give the program and its arguments as a list, such as [sh, -c, 'echo hello']")
		checkCommand(check, key+".command", job.Command)
		limit := time.Duration(job.Timeout)
		check(limit == 0 || limit >= time.Second, key+".timeout", FormatDuration(limit), "at least 1s; omit it for no limit")
	}
}
