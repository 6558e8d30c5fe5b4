package api

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"orch/fsm"
)

func TestOnlyAnExactTurnIsShownAsNext(t *testing.T) {
	n, c := startLeader(t)
	for turn, cell := range map[string]string{"leased": "-", "exact": "1"} {
		sv, _ := n.View().Service("acts")
		sv.Spec.Turn = turn
		if _, err := n.ProposeHere(t.Context(), fsm.PutService{Spec: sv.Spec}); err != nil {
			t.Fatal(err)
		}

		rows, err := c.PS(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if rows[0].Turn != 1 || rows[0].ExactTurn != (turn == "exact") {
			t.Errorf("%s: row = %+v, want turn 1, which is exact only if that of the service is", turn, rows[0])
		}

		page := httptest.NewRecorder()
		DashboardHandler(n, n, nil).ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/", nil))
		if want := "<td>True<td>" + cell + "<td>"; !strings.Contains(page.Body.String(), want) {
			t.Errorf("%s: no %q in %s", turn, want, page.Body)
		}
	}
}
