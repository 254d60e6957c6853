package api

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
)

// ChunkSize is the length in bytes of the parts in which imports and exports move disks. Only the last chunk of a
// disk may be shorter.
const ChunkSize = 4 << 20

// Chunk is the part of a disk that begins at the byte Index * ChunkSize.
type Chunk struct {
	Index  int64  `json:"index"`
	SHA256 string `json:"sha256"`
}

// ChunkPage lists chunks by rising index. It leaves out those that have only zeros, so it may be empty.
type ChunkPage struct {
	Chunks []Chunk `json:"chunks"`
	Next   int64   `json:"next"` // the index from which to ask again; 0 after the last page
}

func sessionQuery(session string) url.Values {
	if session == "" {
		return url.Values{}
	}
	return url.Values{"session": {session}}
}

func chunkPath(base string, disk int, index int64) string {
	return fmt.Sprintf("%s/disks/%d/%d", base, disk, index)
}

func (c *Client) chunks(ctx context.Context, base, session string, disk int, from int64) (p ChunkPage, err error) {
	query := sessionQuery(session)
	query.Set("from", strconv.FormatInt(from, 10))
	err = c.get(ctx, fmt.Sprintf("%s/disks/%d", base, disk), query, &p)
	return p, err
}
