# on lab-a
labkeeper audit export > audit-2026-03-01.jsonl               # or --format csv, for a spreadsheet
labkeeper audit verify audit-2026-03-01.jsonl                 # is it still what was written?
labkeeper audit verify                                        # is what every node has, and is it the same?
