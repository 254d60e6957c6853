package regions

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Pointer names the region of an instance that this region has ordered there. Its other fields are those of
// the instance when it was created.
type Pointer struct {
	structs.Meta
	ID        structs.InstanceID `codec:"id"`
	Region    string             `codec:"region"`
	Order     string             `codec:"order,omitempty"` // "" once the region has confirmed the instance
	ProjectID structs.ProjectID  `codec:"p"`
	UserID    structs.UserID     `codec:"u"`
	Flavor    instances.Flavor   `codec:"fl"` // of this region
	ImageID   structs.ImageID    `codec:"img"`
	Zone      string             `codec:"zone"`
	CreatedAt structs.Time       `codec:"created"`
	Num       int64              `codec:"num"`
}

// Order asks another region for instances. It is stored until that region has answered with a Receipt.
type Order struct {
	structs.Meta
	ID        string               `codec:"id"`
	Region    string               `codec:"region"`
	Instances []structs.InstanceID `codec:"ids"`
	Request   []byte               `codec:"req" json:"-"` // for the Compute service; it has the user's token
	CreatedAt structs.Time         `codec:"created"`
}

// OrderCreateRequest stores an order, and a copy of Pointer for each of its instances.
type OrderCreateRequest struct {
	Order   Order   `codec:"order"`
	Pointer Pointer `codec:"pointer"`
}

// OrderSettleRequest removes an order, and the pointers to the instances that were not created.
type OrderSettleRequest struct {
	Receipt Receipt `codec:"receipt"`
}

// PointerDeleteRequest removes pointers. Unknown ones are skipped.
type PointerDeleteRequest struct {
	IDs []structs.InstanceID `codec:"ids"`
}

var (
	orderTable   = state.NewTable("region_orders", func(o *Order) []string { return []string{o.ID} })
	pointerTable = state.NewTable("instance_pointers", func(p *Pointer) []string { return []string{string(p.ID)} },
		state.NewIndex("project", func(p *Pointer, k *state.Keys) { k.Add(string(p.ProjectID)) }))
)

// GetOrder returns an order without an answer, or nil.
func GetOrder(r state.Reader, id string) *Order { return orderTable.Get(r, id) }

// Orders iterates over the orders without an answer.
func Orders(r state.Reader) iter.Seq[*Order] { return orderTable.All(r) }

// HasOrders reports whether there are any Orders.
func HasOrders(r state.Reader) bool { return orderTable.First(r, "id") != nil }

// HasPointers reports whether there are any Pointers.
func HasPointers(r state.Reader) bool { return pointerTable.First(r, "id") != nil }

// GetPointer returns the pointer to an instance, or nil.
func GetPointer(r state.Reader, id structs.InstanceID) *Pointer {
	return pointerTable.Get(r, string(id))
}

// Pointers iterates over the pointers of a project, or of all for "".
func Pointers(r state.Reader, p structs.ProjectID) iter.Seq[*Pointer] {
	if p == "" {
		return pointerTable.All(r)
	}
	return pointerTable.Scan(r, "project", string(p))
}

// OrderCreate stores an order with its pointers. An unknown region is KindNotFound.
var OrderCreate = fsm.RegisterOnce(720, "region-order-create",
	func(tx *state.Txn, r *OrderCreateRequest) (fsm.None, error) {
		o := &r.Order
		if _, err := Find(tx, o.Region); err != nil {
			return fsm.None{}, err
		}
		for n, id := range o.Instances {
			p := r.Pointer
			p.ID, p.Region, p.Order, p.CreatedAt, p.Num = id, o.Region, o.ID, o.CreatedAt, int64(n)
			pointerTable.Put(tx, &p)
		}
		orderTable.Put(tx, o)
		return fsm.None{}, nil
	})

// OrderSettle records the answer to an order. A second answer has no effect.
var OrderSettle = fsm.Register(721, "region-order-settle",
	func(tx *state.Txn, r *OrderSettleRequest) (fsm.None, error) {
		o := orderTable.Delete(tx, r.Receipt.ID)
		if o == nil {
			return fsm.None{}, nil
		}
		for n, id := range o.Instances {
			if old := GetPointer(tx, id); old != nil && n < r.Receipt.Count {
				p := *old
				p.Order, p.CreatedAt, p.Num = "", r.Receipt.At, r.Receipt.FirstNum+int64(n)
				pointerTable.Put(tx, &p)
			} else {
				pointerTable.Delete(tx, string(id))
			}
		}
		return fsm.None{}, nil
	})

// PointerDelete removes pointers.
var PointerDelete = fsm.Register(722, "instance-pointer-delete",
	func(tx *state.Txn, r *PointerDeleteRequest) (fsm.None, error) {
		for _, id := range r.IDs {
			pointerTable.Delete(tx, string(id))
		}
		return fsm.None{}, nil
	})
