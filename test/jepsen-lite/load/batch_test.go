package load

import "testing"

func TestBatchHistories(t *testing.T) {
	const (
		sent    = "s send 0-1 n=2; z drained 90-91; "
		healthy = sent + "w work 2-50 n=1 session=x; "
		first   = "a run 3-4 value=s/0 n=1 token=1 key=done sure=4; "
		second  = "b run 5-6 value=s/1 n=1 token=2 sure=6 "
	)
	checkHistories(t, batchQueue, checkBatches, []historyCase{
		{"both jobs finish", healthy + first + second + "key=ack", ""},
		{"a failed job is retried", healthy + first + second + "key=fail; c run 7-8 value=s/1 n=2 token=3 key=done", ""},
		{"a finished job runs again", healthy + first + second + "key=done; c run 7-8 value=s/1 n=1 token=3 key=done", ""},
		{"a job never runs", healthy + first + "y drained 92-93", "no job lost"},
		{"a failed job is acknowledged", healthy + first + second + "key=fail", "no job lost"},
		{"an acknowledged job runs again", healthy + first + second + "key=ack; c run 7-8 value=s/1 n=1 token=3 key=done", "deliveries"},
		{"two runs overlap", healthy + first + second + "key=done; c run 5-8 value=s/1 n=1 token=3 key=done", "deliveries"},
		{"two runs share a token", healthy + first + second + "key=done; c run 7-8 value=s/1 n=1 token=2 key=done", "deliveries"},
		{"a job was not sent", healthy + first + second + "key=done; c run 7-8 value=t/1 n=1 token=3 key=done", "deliveries"},
		{"a job loses an attempt without starting", healthy + first + second + "key=done n=2", "attempts"},
		{"a lost session costs an attempt", sent + "w work 2-50 n=1; " + first + second + "key=done n=2", ""},
		{"a lost session costs many attempts", sent + "w work 2-50 n=1; " + first + second + "key=done n=4", "attempts"},
	})
}
