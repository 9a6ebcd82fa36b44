package client_test

import (
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"
)

// This file has types in the style of popular libraries and of ordinary programs.

// These types have both marshalers.
type (
	uuid      [16]byte
	decimal   struct{ digits, scale int }
	payStatus uint8
	civilDate struct{ time.Time }
	deletedAt sql.NullTime
	cents     struct{ amount int } // has pointer receivers
	streamed  struct{ n int }      // has the methods of encoding/json/v2
	tagSet    struct {
		mu   sync.Mutex
		tags map[string]bool
	}
	nullable[T any] struct {
		v     T
		valid bool
	}

	// A labelled overrides the methods that it would inherit.
	labelled[T any] struct {
		time.Time
		Label T
	}
)

func (u uuid) MarshalText() ([]byte, error)     { return hex.AppendEncode(nil, u[:]), nil }
func (u *uuid) UnmarshalText(text []byte) error { return errOf(hex.Decode(u[:], text)) }

func (d decimal) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, `"%de-%d"`, d.digits, d.scale), nil
}

func (d *decimal) UnmarshalJSON(data []byte) error {
	return errOf(fmt.Sscanf(string(data), `"%de-%d"`, &d.digits, &d.scale))
}

func (s payStatus) MarshalText() ([]byte, error) { return []byte([]string{"open", "paid"}[s]), nil }
func (s *payStatus) UnmarshalText(text []byte) error {
	*s = payStatus(slices.Index([]string{"open", "paid"}, string(text)))
	return nil
}

func (d civilDate) MarshalJSON() ([]byte, error) { return json.Marshal(d.Format(time.DateOnly)) }
func (d *civilDate) UnmarshalJSON(data []byte) (err error) {
	d.Time, err = time.Parse(`"`+time.DateOnly+`"`, string(data))
	return err
}

func (d deletedAt) MarshalJSON() ([]byte, error) {
	return nullable[time.Time]{d.Time, d.Valid}.MarshalJSON()
}

func (d *deletedAt) UnmarshalJSON(data []byte) error {
	d.Valid = string(data) != "null"
	return json.Unmarshal(data, &d.Time)
}

func (c *cents) MarshalJSON() ([]byte, error)    { return json.Marshal(c.amount) }
func (c *cents) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &c.amount) }

func (s streamed) MarshalJSONTo(e *jsontext.Encoder) error { return jsonv2.MarshalEncode(e, s.n) }
func (s *streamed) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(d, &s.n)
}

func (s *tagSet) MarshalJSON() ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return json.Marshal(slices.Sorted(maps.Keys(s.tags)))
}

func (s *tagSet) UnmarshalJSON(data []byte) error {
	var tags []string
	err := json.Unmarshal(data, &tags)
	s.tags = map[string]bool{}
	for _, tag := range tags {
		s.tags[tag] = true
	}
	return err
}

func (n nullable[T]) MarshalJSON() ([]byte, error) {
	if !n.valid {
		return []byte("null"), nil
	}
	return json.Marshal(n.v)
}

func (n *nullable[T]) UnmarshalJSON(data []byte) error {
	n.valid = string(data) != "null"
	return json.Unmarshal(data, &n.v)
}

func (l labelled[T]) MarshalJSON() ([]byte, error) { return json.Marshal([]any{l.Time, l.Label}) }
func (l *labelled[T]) UnmarshalJSON(data []byte) error {
	return json.Unmarshal(data, &[]any{&l.Time, &l.Label})
}

// These types have only a marshaler or only an unmarshaler.
type (
	oneWayJob    struct{ Path string }
	oneWayStatus uint8
	validated    struct{ Name string }
	dollars      int // decodes dollars, and holds cents
	panicky      struct{ N int }
	shortDate    struct{ time.Time } // inherits an unmarshaler for another format
)

func (j oneWayJob) MarshalJSON() ([]byte, error)    { return json.Marshal("file:" + j.Path) }
func (s oneWayStatus) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "%x", uint8(s)), nil }
func (d shortDate) MarshalJSON() ([]byte, error)    { return civilDate(d).MarshalJSON() }
func (*panicky) UnmarshalJSON([]byte) error         { panic("not implemented") }

func (v *validated) UnmarshalJSON(data []byte) error {
	type plain validated
	if err := json.Unmarshal(data, (*plain)(v)); err != nil || v.Name != "" {
		return err
	}
	return errors.New("the name is required")
}

func (d *dollars) UnmarshalJSON(data []byte) error {
	f, err := strconv.ParseFloat(string(data), 64)
	*d = dollars(f*100 + 0.5)
	return err
}

// These types add the missing method to one of those above.
type (
	twoWayJob     struct{ oneWayJob }
	twoWayDollars struct{ dollars }
)

func (j *twoWayJob) UnmarshalJSON(data []byte) error {
	j.Path = string(data[len(`"file:`) : len(data)-1])
	return nil
}

func (d twoWayDollars) MarshalJSON() ([]byte, error) { return json.Marshal(float64(d.dollars) / 100) }

// These types have no marshalers.
type (
	numbered struct{ ID int }

	// An ormModel is like gorm.Model.
	ormModel struct {
		ID                   uint
		CreatedAt, UpdatedAt time.Time
		DeletedAt            deletedAt
	}
	ormUser struct {
		ormModel
		Email   sql.NullString
		Age     sql.Null[int]
		Manager *ormUser
	}
	apiOrder struct {
		ID       int64             `json:"id,string"`
		Status   payStatus         `json:"status"`
		Total    decimal           `json:"total"`
		Coupon   *string           `json:"coupon,omitempty"`
		Metadata map[string]string `json:"metadata,omitzero"`
		Extra    json.RawMessage   `json:"extra"`
		Items    []numbered        `json:"items"`
	}

	// An sdkInput has the markers that cloud SDKs put in their structs.
	sdkInput struct {
		_      struct{}
		Bucket *string
		sdkMarker
	}
	sdkMarker struct{}

	// An opaqueMessage is like a message that protoc-gen-go generates for the opaque API.
	opaqueMessage struct {
		state, hiddenName string
	}
)

func (*opaqueMessage) ProtoMessage() {}
