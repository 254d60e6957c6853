package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
)

// setup is one side of a comparison.
type setup struct {
	bin   string
	hosts int
}

// compare prints the ratio of two rates of creates. The speed of a shared machine changes from
// minute to minute, so it measures in pairs, in alternating order, and reports the median.
func compare(ctx context.Context, subject, base setup, n, c, rounds int) error {
	describeMachine(os.Stdout)
	fmt.Printf("%s with %d hosts against %s with %d hosts; %d instances, %d concurrent clients\n",
		subject.bin, subject.hosts, base.bin, base.hosts, n, c)
	sides, ratios := [2]setup{subject, base}, make([]float64, rounds)
	for round := range rounds {
		var rates [2]float64
		for _, i := range []int{round % 2, 1 - round%2} {
			var err error
			if rates[i], err = sides[i].measure(ctx, n, c); err != nil {
				return err
			}
		}
		ratios[round] = rates[0] / rates[1]
		fmt.Printf("%6.0f /s against %6.0f /s: %.2f\n", rates[0], rates[1], ratios[round])
	}
	slices.Sort(ratios)
	fmt.Printf("median %.2f, middle half %.2f to %.2f\n", (ratios[(rounds-1)/2]+ratios[rounds/2])/2,
		ratios[rounds/4], ratios[rounds-1-rounds/4])
	return nil
}

// measure returns the creates per second of a new agent, from POST to ACTIVE.
func (s setup) measure(ctx context.Context, n, c int) (float64, error) {
	a, err := startAgent(ctx, s.bin, s.hosts)
	if err != nil {
		return 0, err
	}
	defer a.stop()
	l := a.load(c, io.Discard)
	if err := l.login(ctx); err != nil {
		return 0, err
	}
	_, perSecond, err := l.create(ctx, n, c)
	return perSecond, err
}
