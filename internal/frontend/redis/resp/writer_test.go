package resp

import "testing"

func TestWriter(t *testing.T) {
	const same = "+OK\r\n-ERR a  +b \r\n:-2\r\n$2\r\n\r\n\r\n*1\r\n"
	for resp3, want := range map[bool]string{
		false: same + "$-1\r\n$2\r\nhi\r\n*4\r\n*2\r\n*2\r\n",
		true:  same + "_\r\n=6\r\ntxt:hi\r\n%2\r\n~2\r\n>2\r\n",
	} {
		w := Writer{RESP3: resp3}
		w.Status("forgotten")
		w.Reset()
		w.Status("OK")
		w.Error("ERR a\r\n+b\x00")
		w.Int(-2)
		w.Bulk("\r\n")
		w.Array(1)
		w.Nil()
		w.Text("hi")
		w.Map(2)
		w.Set(2)
		w.Push(2)
		if got := string(w.Bytes()); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
