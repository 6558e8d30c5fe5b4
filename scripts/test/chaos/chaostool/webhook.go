package main

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"orch/scripts/test/chaos/observed"
)

// receiveNotifications is a notification target until ctx is done.
func receiveNotifications(ctx context.Context, emit func(any)) error {
	receive := func(w http.ResponseWriter, r *http.Request) {
		var message struct {
			Type string
			Data struct{ Key, Summary, Advice string }
		}
		if err := json.NewDecoder(r.Body).Decode(&message); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}

		text := message.Data.Summary + "; " + message.Data.Advice
		emit(observed.Notification{At: time.Now().UnixMicro(), Type: message.Type, Key: message.Data.Key, Text: text})
	}

	server := &http.Server{Addr: ":" + observed.WebhookPort, Handler: http.HandlerFunc(receive)}
	defer context.AfterFunc(ctx, func() { server.Close() })()

	if err := server.ListenAndServe(); ctx.Err() == nil {
		return err
	}
	return nil
}
