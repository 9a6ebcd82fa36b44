"""What the Python samples of release 0.2.0's manual take for granted."""

import sqlite3

import coordd


class Cursor(sqlite3.Cursor):
    """A cursor with the placeholders of psycopg."""

    def execute(self, statement: str, parameters: tuple) -> "Cursor":
        """Run a statement, and print how many rows it has changed."""
        super().execute(statement.replace("%s", "?"), parameters)
        print("updated", self.rowcount)
        return self


class Connection(sqlite3.Connection):
    """A connection with such cursors."""

    def cursor(self) -> Cursor:
        """Return a new cursor."""
        return Cursor(self)


def pay(order: int, fence: int) -> None:
    """Print the payment."""
    print("paid", order, fence)


client = coordd.Client()
connection = Connection(":memory:")
sqlite3.Cursor(connection).execute("CREATE TABLE orders AS SELECT 42 AS id, 'new' AS state, 0 AS fence")
