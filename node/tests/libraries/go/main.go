// Runs the Go applications. programs.py describes the arguments and the output.
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

const (
	keys  = 12
	pause = 100 * time.Millisecond
)

type step func(ctx context.Context, key string) error

// An application uses one library.
type application struct {
	// One request of the load that runs through all faults.
	request step
	// Each tests a feature on a healthy cluster. Each run gets a new key.
	checks map[string]step
}

var connectors = map[string]func(mode string, addresses []string) (application, error){
	"go-redis": connectGoRedis,
	"rueidis":  connectRueidis,
	"asynq":    connectAsynq,
}

func main() {
	running := map[string]application{}
	for name := range strings.SplitSeq(os.Args[3], ",") {
		var app application
		untilAnswered(name, "connected", "connect", func(context.Context, string) (err error) {
			app, err = connectors[name](os.Args[1], strings.Split(os.Args[2], ","))
			return err
		})
		running[name] = app
		go func() {
			for n := 0; ; n++ {
				attempt(name, "ok", app.request, fmt.Sprint(name, ":", n%keys))
			}
		}()
	}
	for except := bufio.NewScanner(os.Stdin); except.Scan(); {
		for name, app := range running {
			for title, check := range app.checks {
				if title != except.Text() {
					untilAnswered(name, "passed", title, check)
				}
			}
			fmt.Println(name, "checked", "")
		}
	}
}

func untilAnswered(name, success, title string, run step) {
	for answered := false; !answered; {
		answered = attempt(name, success, run, title+":"+rand.Text())
	}
}

// attempt returns whether there was an answer, right or wrong.
func attempt(name, success string, run step, key string) bool {
	time.Sleep(pause)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	switch err := run(ctx, key); {
	case err == nil:
		fmt.Println(name, success, key)
	case errors.Is(err, errWrong):
		fmt.Printf("%s wrong %s: %q\n", name, key, err)
	default:
		fmt.Printf("%s error %s: %q\n", name, key, err)
		return false
	}
	return true
}
