package connlimit

import "math"

// MaxTotal returns the most connections that the process can afford. Windows has no small limit.
func MaxTotal() int { return math.MaxInt32 }
