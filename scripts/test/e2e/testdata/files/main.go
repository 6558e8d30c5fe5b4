// Command files lets a test read and write the files that a container sees.
//
//	files idle                 listens until it is stopped
//	files PATH | PATH=TEXT...  prints a line for each file or directory that it reads or writes
package main

import (
	"fmt"
	"io/fs"
	"log"
	"net/http"
	"os"
	"strings"
)

func main() {
	if os.Args[1] == "idle" {
		log.Fatal(http.ListenAndServe(":8000", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
	}
	for _, arg := range os.Args[1:] {
		result, err := access(arg)
		if failure, ok := err.(*fs.PathError); ok {
			result = failure.Err.Error()
		}
		fmt.Printf("%s: %s\n", arg, result)
	}
}

func access(arg string) (string, error) {
	if name, text, ok := strings.Cut(arg, "="); ok {
		return "written", os.WriteFile(name, []byte(text), 0o644)
	}
	info, err := os.Stat(arg)
	if err != nil {
		return "", err
	}
	if info.IsDir() {
		names, err := fs.Glob(os.DirFS(arg), "*")
		return fmt.Sprint(names), err
	}
	content, err := os.ReadFile(arg)
	return fmt.Sprintf("%o %d %.8s", info.Mode(), len(content), content), err
}
