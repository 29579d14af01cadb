class Error(Exception):
    """A failed call. `code` is one of the HTTP API's, such as "conflict" or "unavailable".

    A write may have been applied only if the code is "unknown", or if this is a BatchError.
    """

    def __init__(self, code: str, message: str) -> None:
        super().__init__(code, message)  # pickling, as between processes, needs all arguments
        self.code = code

    def __str__(self) -> str:
        return f"{self.args[0]}: {self.args[1]}"


class BatchError(Error):
    """A failed batch of writes. Each of its keys is in one of the three lists, in the order of the call."""

    def __init__(self, code: str, message: str, applied: list[str], not_applied: list[str], unknown: list[str]) -> None:
        super().__init__(code, message)
        self.args += (applied, not_applied, unknown)
        self.applied, self.not_applied, self.unknown = applied, not_applied, unknown

    def __str__(self) -> str:
        counts = f"{len(self.applied)} applied, {len(self.not_applied)} not applied, {len(self.unknown)} unknown"
        return f"{super().__str__()} (in all, {counts})"

    def __repr__(self) -> str:
        return f"BatchError({str(self)!r})"  # the lists may be huge
