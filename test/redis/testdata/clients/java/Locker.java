/** Uses one lock through one library. Each method is a step, as described in clients_test.go. */
interface Locker {
    boolean take() throws InterruptedException;

    /** Returns the fencing token, or null if the lock is not held. */
    String token();

    boolean extend();

    boolean release();
}
