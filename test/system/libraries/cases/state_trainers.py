# loaded: torch accelerate transformers.trainer
import torch
torch.manual_seed(0)

# case: Accelerator with gradient accumulation
# classes: accelerate.Accelerator accelerate.optimizer.AcceleratedOptimizer
from accelerate import Accelerator
accelerator = Accelerator(cpu=True, gradient_accumulation_steps=2)
model = torch.nn.Linear(1, 1)
model, optimizer, loader = accelerator.prepare(
    model, torch.optim.SGD(model.parameters(), lr=0.1), torch.utils.data.DataLoader(torch.ones(5, 1)))
def epoch():
    for batch in loader:
        with accelerator.accumulate(model):
            accelerator.backward(((model(batch) - 1) ** 2).sum())
            optimizer.step()
            optimizer.zero_grad()
    print(model.weight.item())
# %%
epoch()
# %%
epoch()
print(Accelerator().state.device)

# case: Trainer that is made in one cell and trains in the next
# classes: transformers.Trainer transformers.TrainingArguments
from transformers import Trainer, TrainingArguments
class Net(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.linear = torch.nn.Linear(1, 1)
    def forward(self, x, labels):
        return {'loss': (self.linear(x) - labels).pow(2).mean()}
rows = [{'x': torch.ones(1) * at, 'labels': torch.zeros(1)} for at in range(5)]
arguments = TrainingArguments(
    'out', max_steps=3, per_device_train_batch_size=1, gradient_accumulation_steps=2, use_cpu=True,
    report_to='none', disable_tqdm=True, save_strategy='no')
# %%
trainer = Trainer(Net(), arguments, train_dataset=rows)
trainer.remove_callback(__import__('transformers').PrinterCallback)
# %%
print(trainer.train().training_loss)
# %%
print(trainer.evaluate(rows)['eval_loss'], trainer.train().training_loss, trainer.model.linear.weight)
