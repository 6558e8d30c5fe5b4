package main

import (
	"encoding/json"
	"net/http"
	"time"
)

// The credentials of the machines' role, and the S3 region.
const (
	accessKey = "ASIALAB"
	secretKey = "a-secret-of-the-lab"
	region    = "us-east-1"
)

const (
	rolePath = "/latest/meta-data/iam/security-credentials/"
	token    = "a-token-of-the-lab"
)

// metadataService simulates the instance metadata service with http_tokens set to "required". It
// returns the role's credentials only to requests with a token.
type metadataService struct{}

func (metadataService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Method == http.MethodPut && r.URL.Path == "/latest/api/token":
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", r.Header.Get("X-Aws-Ec2-Metadata-Token-Ttl-Seconds"))
		w.Write([]byte(token))
	case r.Header.Get("X-Aws-Ec2-Metadata-Token") != token:
		http.Error(w, "a token is required", http.StatusUnauthorized)
	case r.URL.Path == rolePath:
		w.Write([]byte("node"))
	case r.URL.Path == rolePath+"node":
		now := time.Now().UTC()
		// AWS also returns a session token, but this S3 server rejects requests that have one.
		json.NewEncoder(w).Encode(map[string]string{
			"Code": "Success", "Type": "AWS-HMAC", "AccessKeyId": accessKey, "SecretAccessKey": secretKey, "Token": "",
			"LastUpdated": now.Format(time.RFC3339), "Expiration": now.Add(6 * time.Hour).Format(time.RFC3339),
		})
	default:
		http.NotFound(w, r)
	}
}
