package fsm

import (
	"errors"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

// attach returns the command that gives services the variable TOKEN with sampleAttachment.
func (c *shopCluster) attach(value string, services ...string) SetEnv {
	command := c.setEnv(value, services...)
	for i := range command.Services {
		command.Services[i].Attachments = map[string]appspec.Attachment{"TOKEN": sampleAttachment}
	}
	return command
}

func (c *shopCluster) wantAttachment(want appspec.Attachment, service string) {
	c.t.Helper()
	if got := c.service(service).Spec.EnvSet["TOKEN"].Attachment; got != want {
		c.t.Fatalf("attachment of %s = %+v, want %+v", service, got, want)
	}
}

func TestAttachmentKeepsTheContainersAndLastsAsLongAsTheValue(t *testing.T) {
	c := newShop(t)
	c.deployEnv("url", "web")
	build := c.service("web").Newest().Build
	c.do(c.attach("url", "web"))
	if c.wantNoMigration(); c.service("web").Newest().Build != build {
		t.Error("an attachment replaces the containers")
	}
	c.rollOut()
	c.wantNoChange(c.attach("url", "web"))
	c.wantNoChange(c.setEnv("url", "web"))
	c.deploy(DeploymentRequest{}, shopWeb(2))
	c.do(c.rollBackTo(1))
	c.wantAttachment(sampleAttachment, "web")
	c.do(c.setEnv("other", "web"))
	c.wantAttachment(appspec.Attachment{}, "web")
}

func TestFailedRolloutKeepsTheNewURLOfAnAttachedDatabase(t *testing.T) {
	c := newShop(t)
	c.do(c.attach("old", "db", "web"))
	c.rollOut()
	c.do(c.attach("new", "db", "web"), RollBack{Service: "db", Left: 3, To: 2, Failed: true})
	c.wantToken("new", "db", "web")
	c.wantReplacement("db", "db:1", "new")
	if web := c.service("web").Newest(); web.Number != 3 || web.Outcome != Rolling {
		t.Errorf("revision of web = %d, %s; want its update to go on", web.Number, web.Outcome)
	}

	// No revision with the new URL has been good.
	c.apply(DeploymentRequest{}, shopStore("db", 2))
	c.do(RollBack{Service: "db", Left: 5, To: 2, Failed: true})
	c.wantReplacement("db", "db:1", "new")
}

func TestFailedRolloutReturnsTheVariablesBesideAnAttachedOne(t *testing.T) {
	c := newShop(t)
	c.do(c.attach("old", "db"))
	c.rollOut()
	both := c.attach("new", "db")
	both.Services[0].Values["MODE"] = "bad"
	c.do(both)
	c.startContainer("db")
	c.do(RollBack{Service: "db", Left: 3, To: 2, Failed: true})
	if c.wantReplacement("db", "db:1", "new"); len(c.service("db").Spec.EnvSet) != 1 {
		t.Errorf("variables = %v, want only TOKEN", c.service("db").Spec.EnvSet)
	}
}

func TestFailedRolloutUndoesTheFirstAttachment(t *testing.T) {
	c := newShop(t)
	c.do(c.attach("url", "db", "web"), RollBack{Service: "web", Left: 2, To: 1, Failed: true})
	c.wantToken("", "db", "web")

	c.rollOut()
	c.do(c.attach("url", "web"))
	c.rollOut()
	otherDriver := c.setEnv("url?for=pgx", "web")
	otherDriver.Services[0].Attachments = map[string]appspec.Attachment{
		"TOKEN": {Database: "shop", Driver: "pgx", RestoreHint: sampleAttachment.RestoreHint}}
	c.do(otherDriver)
	c.fail("web")
	c.wantToken("url", "web")
	c.wantAttachment(sampleAttachment, "web")
}

func TestInvalidAttachmentIsRefused(t *testing.T) {
	c, hint := newShop(t), sampleAttachment.RestoreHint
	for _, a := range []appspec.Attachment{
		{RestoreHint: hint},
		{Database: "shop\x1b[2J", RestoreHint: hint},
		{Database: strings.Repeat("x", 64), RestoreHint: hint},
		{Database: "shop", Driver: "a\nb", RestoreHint: hint},
		{Database: "shop", RestoreHint: "orchctl restore"},
		{Database: "shop", RestoreHint: hint + "; date"},
		{Database: "shop", RestoreHint: hint + "\n"},
		{Database: "shop", RestoreHint: "date {time}"},
		{Database: "shop", RestoreHint: hint + strings.Repeat("x", 33)},
	} {
		command := c.attach("url", "web")
		command.Services[0].Attachments["TOKEN"] = a
		c.wantRefused(command, ErrOutOfRange, "attachment.")
		spec := shopWeb(1)
		spec.EnvSet = map[string]appspec.SetVariable{"TOKEN": {Value: "url", Attachment: a}}
		if err := spec.Validate(); err == nil || !strings.Contains(err.Error(), "invalid attachment") {
			t.Errorf("spec with %+v: error = %v, want an invalid attachment", a, err)
		}
	}
}

func TestDeploymentsKnowWhenTheNextMigrationBegan(t *testing.T) {
	c := newShop(t, shopSeed(1))
	c.apply(DeploymentRequest{}, shopWeb(2))
	beforeCommand := c.Stamp + 1000 // that of the next command
	c.fail("web")
	c.apply(DeploymentRequest{}, shopSeed(2))
	placement := c.Stamp + 1000 // the container's first report comes after it has run
	c.migrate("seed")
	for i, want := range []int64{beforeCommand, placement, 0} {
		if got := c.history().Deployments[i].NextMigration; got != want {
			t.Errorf("next migration of deployment %d = %d, want %d", i+1, got, want)
		}
	}
}

func TestRollbackWithDataNeedsVolumesNamedBesideAnAttachedDatabase(t *testing.T) {
	c := newShop(t)
	c.do(c.attach("url", "web"))
	c.rollOut()
	c.deploy(c.checkpoint("db"), shopWeb(2))
	c.wantRefused(c.withDataTo(2), ErrVolumeConflict,
		"lacks database shop; to restore only what it has, add --volume db")
	c.do(c.withDataTo(2, "db"))
	c.settle()
	c.wantRunning("db:1", "web:1")
	if _, err := c.NextDataRollback("shop", 2, nil); !errors.Is(err, ErrVolumeConflict) {
		t.Errorf("a repeat without --volume: error = %v, want a refusal, because the database was not restored", err)
	}
	if undo := c.DataRollbackCommand("shop", 3, c.latest().Volumes); !strings.HasSuffix(undo, "--to 3 --volume db") {
		t.Errorf("undo = %q, want it to name the volume", undo)
	}
}
