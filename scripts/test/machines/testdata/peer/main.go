// Command peer listens on the ports in its arguments, and responds to each line:
//
//	who        the client's address
//	back PORT  what the client's own port responds to "who"
//	send SIZE  that many bytes
package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"time"
)

func main() {
	for _, port := range os.Args[1:] {
		l, err := net.Listen("tcp", ":"+port)
		if err != nil {
			log.Fatal(err)
		}
		go func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					log.Fatal(err)
				}
				go serve(conn)
			}
		}()
	}
	select {}
}

var zeros = make([]byte, 1<<20)

func serve(conn net.Conn) {
	defer conn.Close()
	client, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		command, argument, _ := strings.Cut(lines.Text(), " ")
		switch command {
		case "who":
			fmt.Fprintln(conn, client)
		case "back":
			io.WriteString(conn, askWho(net.JoinHostPort(client, argument)))
		case "send":
			size, _ := strconv.Atoi(argument)
			for ; size > 0; size -= len(zeros) {
				conn.Write(zeros[:min(size, len(zeros))])
			}
		}
	}
}

func askWho(addr string) string {
	conn, err := net.DialTimeout("tcp", addr, 20*time.Second)
	if err != nil {
		return fmt.Sprintln(err)
	}
	defer conn.Close()

	fmt.Fprintln(conn, "who")
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return fmt.Sprintln(err)
	}
	return line
}
