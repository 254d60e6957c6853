package regions

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// receiptLife is how long the repetition of an order gets the first answer.
const receiptLife = 30 * 24 * time.Hour

// Receipt is this region's answer to an Order of another one. An order gets only one, so a call that arrives late
// creates nothing after a refusal, or after its instances were deleted.
type Receipt struct {
	structs.Meta
	ID string       `codec:"id"` // of the order
	At structs.Time `codec:"at"`
	// Count is the number of instances that were created, from the first of the order on.
	Count      int            `codec:"n"`
	FirstNum   int64          `codec:"num"` // Instance.Num of the first; the others follow it
	DiskConfig string         `codec:"dc"`
	Refusal    *structs.Error `codec:"refusal"` // set if Count is 0
}

// OrderRefuseRequest stores a refusal, unless its order has a receipt.
type OrderRefuseRequest struct {
	Receipt Receipt `codec:"receipt"`
}

var receiptTable = state.NewTable("region_receipts", func(r *Receipt) []string { return []string{r.ID} },
	state.NewIndex("age", func(r *Receipt, k *state.Keys) { k.Add(state.Ascending(int64(r.At))) }))

// GetReceipt returns the answer to an order, or nil.
func GetReceipt(r state.Reader, order string) *Receipt { return receiptTable.Get(r, order) }

// PutReceipt stores the answer to an order, and removes a few that have expired. A second answer is KindConflict.
func PutReceipt(tx *state.Txn, r *Receipt) error {
	if GetReceipt(tx, r.ID) != nil {
		return structs.Errorf(structs.KindConflict, "order %s has been answered", r.ID)
	}
	for range 8 {
		if oldest := receiptTable.First(tx, "age"); oldest != nil && r.At.Sub(oldest.At) > receiptLife {
			receiptTable.Delete(tx, oldest.ID)
		}
	}
	receiptTable.Put(tx, r)
	return nil
}

// OrderRefuse returns the receipt that counts: an earlier one, or else the refusal.
var OrderRefuse = fsm.Register(723, "region-order-refuse",
	func(tx *state.Txn, r *OrderRefuseRequest) (*Receipt, error) {
		if first := GetReceipt(tx, r.Receipt.ID); first != nil {
			return first, nil
		}
		return &r.Receipt, PutReceipt(tx, &r.Receipt)
	})
