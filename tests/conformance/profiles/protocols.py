"""The protocols that several models share."""

import struct

from rig.servers.modbus import crc

from .model import Model

READ_HOLDING, READ_INPUT, WRITE_REGISTER, WRITE_REGISTERS = 3, 4, 6, 16
ILLEGAL_ADDRESS = 2


class LineModel(Model):
    request_end = b"\n"
    response_end = b"\n"

    def answer(self, line: str) -> str | None:
        raise NotImplementedError

    def take_request(self, received: bytearray) -> bytes | None:
        request, end, rest = received.partition(self.request_end)
        if not end:
            return None

        received[:] = rest
        return bytes(request)

    def respond(self, request: bytes) -> bytes:
        response = self.answer(request.decode())
        return b"" if response is None else response.encode() + self.response_end


class ScpiError(Exception):
    """Its text goes into the error queue."""


class ScpiModel(LineModel):
    """An error ends its line, and gets no response."""

    def power_on(self) -> None:
        self.errors: list[str] = []

    def execute(self, header: str, argument: str) -> str | None:
        raise NotImplementedError

    def answer(self, line: str) -> str | None:
        if line == "SYST:ERR?":
            return self.errors.pop(0) if self.errors else '0,"No error"'

        response = None
        try:
            for command in line.split(";"):
                header, _, argument = command.partition(" ")
                response = self.execute(header.removeprefix(":"), argument)
        except ScpiError as error:
            self.errors.append(str(error))
            return None

        return response


def float_registers(values: dict[int, float]) -> dict[int, int]:
    """Returns two registers for each float, with the most significant one first."""
    registers = {}
    for address, value in values.items():
        registers[address], registers[address + 1] = struct.unpack(">HH", struct.pack(">f", value))

    return registers


class RtuModel(Model):
    """A Modbus RTU device, which refuses every address that it does not have."""

    def registers(self) -> dict[int, int]:
        """Returns the holding registers."""
        raise NotImplementedError

    def input_registers(self) -> dict[int, int]:
        return {}

    def write_registers(self, address: int, data: bytes) -> None:
        raise KeyError(address)

    def take_request(self, received: bytearray) -> bytes | None:
        length = 8
        if len(received) >= length and received[1] == WRITE_REGISTERS:
            length = 9 + received[6]
        if len(received) < length:
            return None

        request = bytes(received[:length])
        del received[:length]
        return request

    def respond(self, request: bytes) -> bytes:
        try:
            response = request[:2] + self._response_data(request)
        except KeyError:
            response = bytes([request[0], request[1] | 0x80, ILLEGAL_ADDRESS])

        return response + crc(response)

    def _response_data(self, request: bytes) -> bytes:
        function, address, count = struct.unpack_from(">BHH", request, 1)
        if function in (READ_HOLDING, READ_INPUT):
            registers = self.registers() if function == READ_HOLDING else self.input_registers()
            words = [registers[address + offset] for offset in range(count)]
            return struct.pack(f">B{count}H", 2 * count, *words)

        data = {WRITE_REGISTER: request[4:6], WRITE_REGISTERS: request[7:-2]}[function]
        self.write_registers(address, data)
        return request[2:6]
