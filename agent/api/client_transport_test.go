package api

import (
	"net/http"
	"net/http/httptest"
)

// handlerTransport serves requests without a network.
type handlerTransport http.HandlerFunc

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response := httptest.NewRecorder()
	h(response, r)
	return response.Result(), nil
}

func clientOf(h http.HandlerFunc) *Client {
	return &Client{http: &http.Client{Transport: handlerTransport(h)}, base: "http://" + SocketHost}
}
