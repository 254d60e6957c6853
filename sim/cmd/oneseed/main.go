// Command oneseed simulates one seed in the working directory. It writes the trace to stdout and a
// violation to stderr. Package campaign builds and runs it.
package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/kilonova-cloud/kilonova/internal/oldfault"
	"github.com/kilonova-cloud/kilonova/sim"
	"github.com/kilonova-cloud/kilonova/sim/seeded"
)

func main() {
	o := sim.Options{Dir: ".", Trace: os.Stdout} // a relative path is the same in every run
	flag.Uint64Var(&o.Seed, "seed", 1, "the seed")
	flag.BoolVar(&o.Logs, "logs", false, "add the logs of the agents to the trace")
	flag.StringVar(&o.Fault, "fault", "", "inject only faults of this `kind`")
	flag.BoolVar(&o.Jobs, "jobs", false, "run jobs, whatever the seed")
	flag.BoolVar(&o.Careless, "careless", false, "add jobs and a careless administrator, whatever the seed")
	old := flag.String("old-fault", "", "put the old fault with this `name` back")
	flag.Parse()
	if *old != "" {
		oldfault.Set(oldfault.Fault(*old))
	}
	seeded.Start(o.Seed)
	if err := sim.Run(o); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
