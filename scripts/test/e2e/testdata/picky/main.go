// Command picky is a server that accepts only one host, or a program that crashes.
//
//	picky        listens on port 8000, and responds with 400 unless the host is shop.example
//	picky TEXT   prints TEXT and $PASSWORD, and exits with code 1
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
)

func main() {
	if len(os.Args) > 1 {
		fmt.Println(os.Args[1], os.Getenv("PASSWORD"))
		os.Exit(1)
	}
	fmt.Println("listening")
	log.Fatal(http.ListenAndServe(":8000", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "shop.example" {
			w.WriteHeader(http.StatusBadRequest)
		}
	})))
}
