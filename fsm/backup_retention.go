package fsm

// Retention is a number of backups, such as 14, or an age, such as 30d.
type Retention string
