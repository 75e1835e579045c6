"""Random valid requests, pipelined, while groups answer late and an operator takes things away.

`play.py` plays one seed. Each protocol has a module with the name of its package in node/protocols/, whose `CLIENT`
sends every request of the protocol and checks the answers. `python -m tests.contract.random_requests` plays any seeds.
"""
