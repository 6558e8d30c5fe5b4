package server

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"orch/agent/api"
	"orch/agent/api/plan/shoptest"
	"orch/fsm"
)

func TestRollbackStopsNothingForACheckpointThatIsGone(t *testing.T) {
	shop := shoptest.New(t)
	id := shop.TakeCheckpoint()
	shop.FailMigration(id)
	node := &fakeNode{Store: shop.Store, isLeader: true, index: shop.View().Applied}
	s := newTestServer(node)
	var checked uint64
	s.backend.Backups = &api.BackupAccess{CheckCheckpoint: func(_ context.Context, id uint64) error {
		checked = id
		return fmt.Errorf("%w: it is lost", fsm.ErrVolumeConflict)
	}}
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", nil)
	r.SetPathValue("name", "shop")
	s.rollBackData(w, r, api.ProjectRollbackRequest{To: 1})
	if w.Code != http.StatusConflict || checked != id || shop.View().History("shop").Rollback.InProgress() {
		t.Errorf("response = %d %s after a check of %d, want a refusal for checkpoint %d", w.Code, w.Body, checked, id)
	}
}
