// Package hardware places instances inside a host. It reads a flavor's extra specs and an image's
// properties with Nova's rules, and chooses the processors, memory pages and devices for them.
//
// All functions are deterministic, because the state machine calls Parse and Fit. A change of
// their results needs a new log format.
package hardware

import (
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strconv"
	"strings"
)

// maxCPU is the highest number of a processor. It limits the memory that a set can take.
const maxCPU = 8191

// ParseCPUs parses numbers, ranges and exceptions, such as "0-3,^2", and returns the sorted numbers.
func ParseCPUs(s string) ([]int, error) {
	var in, out cpuBits
	for part := range strings.SplitSeq(s, ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		part, except := strings.CutPrefix(part, "^")
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		low, errLow := strconv.Atoi(strings.TrimSpace(from))
		high, errHigh := strconv.Atoi(strings.TrimSpace(to))
		if errLow != nil || errHigh != nil || low > high || high > maxCPU {
			return nil, fmt.Errorf("invalid CPU set %q (want numbers up to %d, for example \"0-3,^2\")", s, maxCPU)
		}
		if except {
			out.add(low, high)
		} else {
			in.add(low, high)
		}
	}
	var cpus []int
	for i := range in {
		for word := in[i] &^ out[i]; word != 0; word &= word - 1 {
			cpus = append(cpus, 64*i+bits.TrailingZeros64(word))
		}
	}
	return cpus, nil
}

// cpuBits is a set of processors. Users choose the ranges, so adding one must be cheap.
type cpuBits [maxCPU/64 + 1]uint64

func (b *cpuBits) add(low, high int) {
	for n := low; n <= high; n++ {
		if n%64 == 0 && n+63 <= high {
			b[n/64] = math.MaxUint64
			n += 63
		} else {
			b[n/64] |= 1 << (n % 64)
		}
	}
}

// FormatCPUs returns a set in the form that ParseCPUs reads.
func FormatCPUs(cpus []int) string {
	cpus = slices.Compact(slices.Sorted(slices.Values(cpus)))
	var parts []string
	for i := 0; i < len(cpus); i++ {
		first := cpus[i]
		for i+1 < len(cpus) && cpus[i+1] == cpus[i]+1 {
			i++
		}
		if cpus[i] == first {
			parts = append(parts, strconv.Itoa(first))
		} else {
			parts = append(parts, fmt.Sprintf("%d-%d", first, cpus[i]))
		}
	}
	return strings.Join(parts, ",")
}

// span returns the numbers from low to end, without end.
func span(low, end int) (all []int) {
	for n := low; n < end; n++ {
		all = append(all, n)
	}
	return all
}

// without returns the numbers of a that are not in b, in their order.
func without(a, b []int) (rest []int) {
	drop := make(map[int]bool, len(b))
	for _, n := range b {
		drop[n] = true
	}
	for _, n := range a {
		if !drop[n] {
			rest = append(rest, n)
		}
	}
	return rest
}

// common returns the numbers of a that are also in b, in their order.
func common(a, b []int) []int { return without(a, without(a, b)) }
