package main

import (
	"encoding/json"
	"net/http"
	"time"
)

// What the role of the machines may use, and where S3 is said to be.
const (
	accessKey = "ASIALAB"
	secretKey = "a-secret-of-the-lab"
	region    = "us-east-1"
)

const (
	rolePath = "/latest/meta-data/iam/security-credentials/"
	token    = "a-token-of-the-lab"
)

// metadataService answers as that service does where http_tokens is "required": nothing without a
// token, and with one the credentials of the machine's role.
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
		// AWS gives them a Token too; the server of S3 here refuses any that has one.
		json.NewEncoder(w).Encode(map[string]string{
			"Code": "Success", "Type": "AWS-HMAC", "AccessKeyId": accessKey, "SecretAccessKey": secretKey, "Token": "",
			"LastUpdated": now.Format(time.RFC3339), "Expiration": now.Add(6 * time.Hour).Format(time.RFC3339),
		})
	default:
		http.NotFound(w, r)
	}
}
