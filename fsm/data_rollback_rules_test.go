package fsm

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// rollbackExamples returns commands that a rollback of the shop's volume db refuses, and some that it lets pass.
// A refused command needs the first kind of example, and a conditional one both.
func (c *shopCluster) rollbackExamples() (refused, passed []Command) {
	web := c.service("web").Newest().Number
	restore := func(key string) BeginRestore {
		record, _ := c.Volume(key)
		volume := RestoredVolume{Key: key, Epoch: record.Epoch, From: RestoreSource{Key: key, Backup: "4f1c"}}
		return BeginRestore{Request: "r1", Node: "n1", Volumes: []RestoredVolume{volume}}
	}
	automatic := restore("db")
	automatic.Automatic = true
	refused = []Command{
		PutService{Spec: shopWeb(3)},
		RemoveService{Name: "web"},
		SetEnv{Services: []ServiceEnv{{Service: "web", Base: web, Values: map[string]string{"A": "sealed:01"}}}},
		BeginCheckpoint{Project: "shop", Request: "r1", Volumes: []string{"db"}, Timeout: 1},
		c.rollBackTo(1),
		c.withDataTo(2),
		RollBack{Service: "web", Left: web, To: 2},
		StopService{Service: "web"},
		restore("db"),
		ImportVolume{Key: "db", Node: "n1", Incoming: "import-1"},
		AcceptVolume{Key: "db"},
	}
	passed = []Command{
		c.withDataTo(1),
		c.withDataTo(3),
		RollBack{Service: "web", Left: web, To: 2, Failed: true},
		StopService{Service: "web", Stopped: true, Rollback: c.history().Rollback.Index},
		automatic,
		restore("files"),
		ImportVolume{Key: "files", Node: "n1", Incoming: "import-1"},
		AcceptVolume{Key: "files"},
	}
	return refused, passed
}

// eachStepOfPartialRollback is like eachRollbackStep, but leaves the volume files alone.
func eachStepOfPartialRollback(t *testing.T, check func(c *shopCluster, next Command)) {
	c := failedTwice(t)
	c.do(c.withDataTo(1, "db"))
	for c.history().Rollback.InProgress() {
		next := nextShopCommand(c.State)
		check(c, next)
		c.do(next)
	}
}

func isRefusedForRollback(err error) bool {
	return errors.Is(err, ErrProjectConflict) && strings.Contains(err.Error(), "is being rolled back with its data")
}

func TestEachCommandHasExamplesOfItsRollbackRule(t *testing.T) {
	refused, passed := failedTwice(t).rollbackExamples()
	for kind, f := range formats {
		if f.decode == nil {
			continue
		}
		ofKind := func(c Command) bool { return c.Kind() == Kind(kind) }
		shown := allowedInRollback
		if slices.ContainsFunc(refused, ofKind) {
			shown = refusedInRollback
			if slices.ContainsFunc(passed, ofKind) {
				shown = conditionalInRollback
			}
		}
		if f.inRollback != shown {
			t.Errorf("command %d declares rule %d, but rollbackExamples shows rule %d", kind, f.inRollback, shown)
		}
	}
}

func TestRollbackRefusesAndPassesItsExamples(t *testing.T) {
	eachStepOfPartialRollback(t, func(c *shopCluster, _ Command) {
		refused, passed := c.rollbackExamples()
		for _, command := range refused {
			if err := applyError(c.State, command); !isRefusedForRollback(err) {
				t.Fatalf("while %s, %#v: error = %v, want a refusal", c.history().Rollback.Phase, command, err)
			}
		}
		for _, command := range passed {
			if err := applyError(c.State, command); isRefusedForRollback(err) {
				t.Fatalf("while %s, %#v: %v", c.history().Rollback.Phase, command, err)
			}
		}
	})
}

// Every command has a sample, so this also tries one that is added later.
func TestAllowedCommandsLeaveARollbackAlone(t *testing.T) {
	all := samples()
	eachStepOfPartialRollback(t, func(c *shopCluster, next Command) {
		commands := []Command{next}
		for _, name := range slices.Sorted(maps.Keys(all)) {
			commands = append(commands, c.aimAt("web", all[name]), c.aimAt("db", all[name]))
		}
		for _, command := range commands {
			if formats[command.Kind()].inRollback != allowedInRollback {
				continue
			}
			after, _, err := Apply(c.State, c.Applied+1, 1, c.Stamp, command)
			if isRefusedForRollback(err) {
				t.Fatalf("%#v is declared as allowed, but: %v", command, err)
			}
			if isCommand[AdvanceDataRollback](command) {
				continue // it is the rollback
			}
			if got, want := deployedShop(after), deployedShop(c.State); got != want {
				t.Fatalf("%#v is declared as allowed, but changes\n%s to\n%s", command, want, got)
			}
		}
	})
}

// deployedShop describes what only the rollback may change.
func deployedShop(s *State) string {
	h := s.History("shop")
	text := fmt.Sprintf("deployment %d, %s\n", h.Latest().Number, h.Rollback.Phase)
	for _, sv := range s.ProjectServices("shop") {
		text += fmt.Sprintf("%s: revision %d, stopped %t, removing %t\n",
			sv.Name, sv.Newest().Number, sv.Stopped, sv.Removing)
	}
	return text
}

// aimAt returns a sample that names a service of the shop, its volume db and its node, and is up to date.
func (c *shopCluster) aimAt(service string, sample Command) Command {
	newest := c.service(service).Newest()
	record, _ := c.Volume("db")
	values := map[string]any{
		"Project": "shop", "Service": service, "Key": "db", "Node": "n1", "Epoch": record.Epoch,
		"Seen": c.Applied, "Revision": newest.Number, "Left": newest.Number, "Build": newest.Build,
	}
	if rows := c.Rows(service); len(rows) > 0 {
		values["Row"] = rows[0].Row()
	}
	command := reflect.New(reflect.TypeOf(sample)).Elem()
	command.Set(reflect.ValueOf(sample))
	if strings.HasSuffix(command.Type().Name(), "Service") {
		values["Name"] = service
	} else {
		values["Name"] = "shop"
	}
	for name, value := range values {
		if field := command.FieldByName(name); field.IsValid() && field.Type() == reflect.TypeOf(value) {
			field.Set(reflect.ValueOf(value))
		}
	}
	return command.Interface().(Command)
}
