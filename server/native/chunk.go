package native

import (
	"cmp"
	"encoding/hex"
	"strconv"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// The queries of imports and exports.
var (
	sessionQuery = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
		"session": {"type": "string"}}}`)
	chunkQuery = schema.Must(`{"type": "object", "additionalProperties": false, "required": ["session"],
		"properties": {"session": {"type": "string"}}}`)
	chunksQuery = schema.Must(`{"type": "object", "additionalProperties": false, "required": ["session"],
		"properties": {"session": {"type": "string"}, "from": {"type": "string", "pattern": "^[0-9]{1,9}$"}}}`)
)

// chunkRequest returns the request for a chunk of the disk in the path.
func chunkRequest(r *httpapi.Request, verb backups.Verb, index string) backups.SessionRequest {
	return backups.SessionRequest{Verb: verb, Session: r.Query().Get("session"), Disk: ordinal(r.Vars["disk"]),
		Index: int64(ordinal(index))}
}

// ordinal returns the number in a text, or -1. The host refuses that with the range that it accepts.
func ordinal(text string) int {
	n, err := strconv.Atoi(text)
	if err != nil {
		return -1
	}
	return n
}

func listChunks(r *httpapi.Request,
	serve func(*httpapi.Request, backups.SessionRequest) (*backups.SessionReply, error)) (any, error) {
	reply, err := serve(r, chunkRequest(r, backups.VerbList, cmp.Or(r.Query().Get("from"), "0")))
	if err != nil {
		return nil, err
	}
	page := &api.ChunkPage{Chunks: []api.Chunk{}, Next: reply.Next}
	for index, sum := range reply.Chunks.All() {
		page.Chunks = append(page.Chunks, api.Chunk{Index: index, SHA256: hex.EncodeToString(sum[:])})
	}
	return page, nil
}
