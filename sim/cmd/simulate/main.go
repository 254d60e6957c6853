// Command simulate builds the simulator and runs a range of seeds. It is behind `make sim`.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/sim/campaign"
)

const traceDir = "build/sim"

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) == 0 {
		return errors.New("usage: simulate COUNT|FIRST-LAST [-logs] [-jobs] [-careless] [-fault NAME] " +
			"[-old-fault NAME]")
	}
	first, last, err := parseSeeds(args[0])
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	dir, err := os.MkdirTemp("", "kilonova-sim-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	simulator, err := campaign.Build(ctx, dir)
	if err != nil {
		return err
	}
	if first == last {
		r := simulator.Run(ctx, first, args[1:]...)
		fmt.Print(r.Trace)
		return r.Err
	}
	failed, excused := 0, 0
	for r := range simulator.RunAll(ctx, first, last, args[1:]...) {
		if ctx.Err() != nil {
			return fmt.Errorf("interrupted at seed %d", r.Seed)
		}
		if strings.Contains(r.Trace, "EXCUSED") {
			excused++
		}
		if r.Err != nil {
			failed++
			if err := report(r); err != nil {
				return err
			}
		}
	}
	fmt.Printf("%d seeds had a second guest on a host that an operator had wrongly declared off\n", excused)
	if failed > 0 {
		return fmt.Errorf("%d of %d seeds failed, their traces are in %s", failed, last-first+1, traceDir)
	}
	fmt.Printf("%d seeds passed\n", last-first+1)
	return nil
}

func report(r campaign.Result) error {
	fmt.Printf("seed %d: %v\n", r.Seed, r.Err)
	if err := os.MkdirAll(traceDir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(traceDir, fmt.Sprintf("%d.txt", r.Seed)), []byte(r.Trace), 0o644)
}

func parseSeeds(text string) (first, last uint64, err error) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		from, to = "1", text
	}
	first, errFirst := strconv.ParseUint(from, 10, 63)
	last, errLast := strconv.ParseUint(to, 10, 63)
	if errFirst != nil || errLast != nil || first > last {
		return 0, 0, fmt.Errorf("invalid seeds %q (want a count such as 1000, or a range such as 501-600)", text)
	}
	return first, last, nil
}
