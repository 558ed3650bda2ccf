/** A cell that starts an echo server in a child process, and prints "port N". */
export const ECHO_SERVER = `
import subprocess, sys
server = subprocess.Popen([sys.executable, '-uc', '''
import socketserver
class Echo(socketserver.BaseRequestHandler):
    def handle(self):
        while data := self.request.recv(65536):
            self.request.sendall(data)
server = socketserver.ThreadingTCPServer(('127.0.0.1', 0), Echo)
print('port', server.server_address[1])
server.serve_forever()
'''], stdout=subprocess.PIPE, text=True)
print(server.stdout.readline())`;
