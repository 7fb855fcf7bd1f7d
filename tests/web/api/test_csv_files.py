"""No text becomes a formula, wherever a spreadsheet splits the line."""

import csv
import io

import pytest

from zkdash.web.api.csv_files import to_csv_line


@pytest.mark.parametrize("delimiter", [",", ";", "\t"])
@pytest.mark.parametrize("text", ["=1+1", "x;=1+1;", "x;-1;@a", 'x;"=1+1"', "x; +1", "a,b\n=1", "x\t=1", "\t=1"])
def test_no_cell_is_a_formula(text, delimiter):
    line = to_csv_line([5, text, "end"]).decode()
    cells = [cell.lstrip(' "') for row in csv.reader(io.StringIO(line), delimiter=delimiter) for cell in row]
    assert [cell for cell in cells if cell.startswith(("=", "+", "-", "@"))] == []


def test_other_values_stay_as_they_are():
    assert to_csv_line([-1, None, True, "a; b", "env=prod;team=a-b"]) == b"-1,,true,a; b,env=prod;team=a-b\r\n"
