package qemuimg

import (
	"context"
	"encoding/json"
	"fmt"
)

// Mapping is a range of a disk.
type Mapping struct {
	Start, Length int64
	Zero          bool   // it is known to read as zeros
	Offset        *int64 // of its data in the file, if it is stored there as it is
}

// Map returns the ranges of a disk in their order. They cover all of it.
func Map(ctx context.Context, d Disk) (ranges []Mapping, err error) {
	out, err := run(ctx, d, "map", "--output=json", d.Node.name())
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(out, &ranges); err != nil {
		return nil, fmt.Errorf("cannot parse the output of qemu-img map: %w", err)
	}
	return ranges, nil
}
