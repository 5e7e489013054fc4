"""Mirrors what a bank may read of the ledger into SQLite. Usage: back_office.py GATEWAY-URL DATABASE

Each call is saved in one transaction together with its number, so the mirror resumes at the right place even after kill -9.
"""

import sqlite3
import sys

from pbft.client import Client, Gone

TABLES = """
PRAGMA journal_mode = WAL;
CREATE TABLE IF NOT EXISTS ledger (key TEXT PRIMARY KEY, value TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS news (number INTEGER, time INTEGER, topic TEXT, text TEXT);
CREATE TABLE IF NOT EXISTS position (number INTEGER);
"""


def copy_state(gateway: Client, database: sqlite3.Connection) -> None:
    number, entries = gateway.export()
    with database:
        database.execute("DELETE FROM ledger")
        database.executemany("INSERT INTO ledger VALUES (?, ?)", entries)
        database.execute("REPLACE INTO position (rowid, number) VALUES (1, ?)", [number])


def follow(gateway: Client, database: sqlite3.Connection) -> None:
    [number] = database.execute("SELECT number FROM position").fetchone()
    print(f"ready, following after call {number}", flush=True)
    for call in gateway.follow(after=number):
        with database:
            for key, value in call["writes"].items():
                if value is None:
                    database.execute("DELETE FROM ledger WHERE key = ?", [key])
                else:
                    database.execute("REPLACE INTO ledger VALUES (?, ?)", [key, value])
            for event in call["events"]:
                row = [call["number"], call["time"], event["topic"], event["text"]]
                database.execute("INSERT INTO news VALUES (?, ?, ?, ?)", row)
            database.execute("UPDATE position SET number = ?", [call["number"]])


def main(url: str, path: str) -> None:
    gateway = Client(url)
    database = sqlite3.connect(path)
    database.executescript(TABLES)
    if database.execute("SELECT number FROM position").fetchone() is None:
        copy_state(gateway, database)
    while True:
        try:
            follow(gateway, database)
        except Gone:
            print("some news has left the history, so the ledger is copied again", flush=True)
            copy_state(gateway, database)


if __name__ == "__main__":
    main(*sys.argv[1:])
