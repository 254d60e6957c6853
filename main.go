// Command kilonova runs servers, clients and drivers, and is the command line for them.
package main

import (
	"context"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"

	"github.com/kilonova-cloud/kilonova/command"
)

func main() {
	if !strings.Contains(os.Getenv("GODEBUG"), "memprofilerate=") {
		runtime.MemProfileRate = 4 << 20 // the default takes a stack trace for every fourth create
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// The first signal starts an orderly shutdown. After that, signals have their default effect,
	// so that a second one ends the program at once.
	context.AfterFunc(ctx, stop)
	os.Exit(command.Main(ctx, command.SystemEnv(), os.Args[1:]))
}
