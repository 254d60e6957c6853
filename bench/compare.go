package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
)

// compare prints the ratio of the agent's processor time per create in two setups. The speed of a shared
// machine changes from minute to minute, so it measures in pairs, in alternating order, and reports the
// median.
func compare(ctx context.Context, o options) error {
	describeMachine(os.Stdout)
	fmt.Printf("%s against %s; %d instances, %d concurrent clients\n", o.setup, o.base, o.n, o.clients)
	sides, ratios := [2]setup{o.setup, o.base}, make([]float64, o.rounds)
	for round := range o.rounds {
		var c [2]created
		for _, i := range []int{round % 2, 1 - round%2} {
			var err error
			o.setup = sides[i]
			if c[i], err = measure(ctx, o); err != nil {
				return err
			}
		}
		ratios[round] = float64(c[0].agent) / float64(c[1].agent)
		fmt.Printf("%v (%.0f /s) against %v (%.0f /s): %.2f\n", c[0].agent, c[0].perSecond, c[1].agent, c[1].perSecond,
			ratios[round])
	}
	slices.Sort(ratios)
	fmt.Printf("processor time per create: median ratio %.2f, middle half %.2f to %.2f\n",
		(ratios[(o.rounds-1)/2]+ratios[o.rounds/2])/2, ratios[o.rounds/4], ratios[o.rounds-1-o.rounds/4])
	return nil
}

// measure creates the instances in a new agent.
func measure(ctx context.Context, o options) (created, error) {
	a, l, err := prepare(ctx, o, io.Discard)
	if err != nil {
		return created{}, err
	}
	defer a.stop()
	c, err := l.create(ctx, a)
	return c, a.checked(err)
}
