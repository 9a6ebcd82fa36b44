package script

// A Reply is a script's result. It is the same in RESP2 and RESP3, except for the encoding of Nil. In both
// versions, Redis converts Lua's false and nil to Nil, and true to the integer 1.
type Reply struct {
	Kind  Kind
	Int   int64   // for Integer
	Text  string  // for Status and Bulk
	Items []Reply // for Array
}

// A Kind is the type of a Reply in the Redis protocol.
type Kind uint8

const (
	Nil     Kind = iota + 1 // "$-1" in RESP2, "_" in RESP3
	Integer                 // ":1"
	Status                  // "+OK"
	Bulk                    // "$5", then five bytes
	Array                   // "*2", then two replies
)

func null() Reply                { return Reply{Kind: Nil} }
func integer(n int64) Reply      { return Reply{Kind: Integer, Int: n} }
func okay() Reply                { return Reply{Kind: Status, Text: "OK"} }
func bulk(text string) Reply     { return Reply{Kind: Bulk, Text: text} }
func array(items ...Reply) Reply { return Reply{Kind: Array, Items: items} }
